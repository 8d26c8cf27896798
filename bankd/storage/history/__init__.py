"""History files, which hold old transfers and never change, and the index that finds an id in them."""
