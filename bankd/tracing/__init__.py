"""Spans of OpenTelemetry.

Only modules of this package import it, and others import them only while tracing is on (setup.py).
"""
