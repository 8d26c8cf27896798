"""`batch` and its dry run. The files are read, checked and sent by bankctl/batch, whose header has their words."""
