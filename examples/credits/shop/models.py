"""What the shop keeps in its own database. No table has a balance: only the bank knows how much credit is left."""

from django.db import models


class Customer(models.Model):
    name = models.SlugField(primary_key=True)


class Job(models.Model):
    id = models.CharField(primary_key=True, max_length=100)  # "job:CUSTOMER:KEY", also the id of its reservation
    text = models.TextField()
    started = models.DateTimeField(auto_now_add=True)
    result = models.TextField(null=True)  # None until the job has ended
    cost = models.BigIntegerField(null=True)


class Reminder(models.Model):
    """A mail for a customer. A real service sends each row."""

    id = models.CharField(primary_key=True, max_length=100)  # "CUSTOMER:END", so there is one for each end
    customer = models.SlugField()
    text = models.TextField()
