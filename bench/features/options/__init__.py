"""What each optional argument of a payment, and each setting of an account, costs."""
