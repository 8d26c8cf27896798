"""Get the content of the file that a user names, in a form that the readers of rows know."""
