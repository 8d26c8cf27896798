"""What concerns a server process as a whole: its memory, its open files, its log, and its service manager."""
