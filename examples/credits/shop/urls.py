"""The routes."""

from django.urls import path

from . import views

urlpatterns = [
    path("customers", views.sign_up),
    path("customers/<slug:name>", views.credit),
    path("customers/<slug:name>/activity", views.activity),
    path("customers/<slug:name>/notice", views.notice),
    path("customers/<slug:name>/jobs", views.run_job),
    path("customers/<slug:name>/refunds", views.refund_job),
    path("webhook", views.webhook),
]
