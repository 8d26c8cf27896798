"""One trade through an outbox, in FastAPI and in Flask-SQLAlchemy."""
