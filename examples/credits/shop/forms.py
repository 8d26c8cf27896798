"""The JSON that the routes accept. A name has no colon, so that one customer's prefix cannot cover another's."""

from django import forms

AMOUNT_MAX = 1_000_000_00
TEXT_LENGTH_MAX = 100_000


class SignUp(forms.Form):
    name = forms.SlugField(max_length=32)


class NewJob(forms.Form):
    key = forms.SlugField(max_length=40)
    text = forms.CharField(max_length=TEXT_LENGTH_MAX)


class JobRefund(forms.Form):
    key = forms.SlugField(max_length=40)
    job = forms.SlugField(max_length=40)
    amount = forms.IntegerField(min_value=1, max_value=AMOUNT_MAX)


class Payment(forms.Form):
    customer = forms.SlugField(max_length=32)
    payment = forms.SlugField(max_length=64)
    amount = forms.IntegerField(min_value=1, max_value=AMOUNT_MAX)


class PaymentRefund(Payment):
    refund = forms.SlugField(max_length=64)
    refunded = forms.IntegerField(min_value=1, max_value=AMOUNT_MAX)
