"""Draw a plan from a seed. `plan` draws the whole, and the other modules one part each."""
