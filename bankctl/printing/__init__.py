"""Show results as text, tables, JSON or CSV, and on a screen that is redrawn."""
