"""The questions that an application asks of an old bank, beside PostgreSQL."""
