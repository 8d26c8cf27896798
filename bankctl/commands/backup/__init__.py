"""The continuous backup (`backup`), and backups in single files (`snapshot`)."""
