"""What a command runs with: its options, its cluster, its time limit, and the user at the terminal."""
