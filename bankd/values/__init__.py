"""Plain values that the public modules `errors`, `status` and `types` and the programs are built on."""
