"""`batch` and its dry run. The files are read, checked and sent by bankctl/batch."""
