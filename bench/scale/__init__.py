"""Large banks: many accounts, holds and transfers."""
