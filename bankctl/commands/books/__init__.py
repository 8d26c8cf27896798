"""The commands for accountants and auditors."""
