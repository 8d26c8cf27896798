"""Turn HTTP requests into calls of services.py, and results and errors into JSON. Amounts are cents."""

import hmac
import json
from typing import Any

from django.conf import settings
from django.core.exceptions import BadRequest, PermissionDenied
from django.forms import Form
from django.http import Http404, HttpRequest, JsonResponse
from django.shortcuts import get_object_or_404
from django.utils import timezone
from django.utils.deprecation import MiddlewareMixin
from django.views.decorators.http import require_GET, require_POST

from bankd.errors import BankError, IdConflict, InvalidArgument, TransferNotFound, TransferRefused

from . import forms, ledger, services
from .models import Customer

EVENTS = {"payment.succeeded": forms.Payment, "payment.refunded": forms.PaymentRefund}
STATUS_OF_ERROR = {  # The first class that fits counts.
    PermissionDenied: 403,
    (BadRequest, InvalidArgument): 400,
    TransferRefused: 402,
    (Http404, TransferNotFound): 404,
    (services.Conflict, IdConflict): 409,
    BankError: 503,
}


@require_POST
def sign_up(request: HttpRequest) -> JsonResponse:
    fields = _checked(forms.SignUp, _json_of(request))
    services.sign_up(**fields)
    return JsonResponse(fields)


@require_GET
def credit(request: HttpRequest, name: str) -> JsonResponse:
    """Show what the customer can spend of each kind of credit."""
    get_object_or_404(Customer, name=name)
    return JsonResponse({_kind_of(one.account): one.available for one in ledger.credit_of(name)})


@require_GET
def notice(request: HttpRequest, name: str) -> JsonResponse:
    """Show how much credit ends next, and when."""
    return JsonResponse({"notice": services.next_notice(get_object_or_404(Customer, name=name), timezone.now())})


@require_GET
def activity(request: HttpRequest, name: str) -> JsonResponse:
    """Show each grant, purchase, job and refund, the newest first. `?page=` takes the `next` of the last answer."""
    get_object_or_404(Customer, name=name)
    page, rows = ledger.activity_of(name, request.GET.get("page", "")), []
    for payment in page:  # A job is one payment, even if it took credit from several accounts.
        sign = -1 if payment.legs[0].source.startswith("credit:") else 1
        rows.append(
            {"time": payment.time, "what": payment.memo, "state": payment.state, "amount": sign * payment.amount}
        )
    return JsonResponse({"activity": rows, "next": page.next_page_token})


@require_POST
def run_job(request: HttpRequest, name: str) -> JsonResponse:
    job = services.run_job(get_object_or_404(Customer, name=name), **_checked(forms.NewJob, _json_of(request)))
    return JsonResponse({"result": job.result, "cost": job.cost})


@require_POST
def refund_job(request: HttpRequest, name: str) -> JsonResponse:
    fields = _checked(forms.JobRefund, _json_of(request))
    refund = services.refund_job(get_object_or_404(Customer, name=name), fields["key"], fields["job"], fields["amount"])
    return JsonResponse({_kind_of(leg.target): leg.amount for leg in refund.legs})


@require_POST
def webhook(request: HttpRequest) -> JsonResponse:
    """Take an event of the payment provider, which sends it again until it gets the status 200."""
    signature = hmac.new(settings.WEBHOOK_SECRET.encode(), request.body, "sha256").hexdigest()
    if not hmac.compare_digest(signature.encode(), request.headers.get("Signature", "").encode()):
        raise PermissionDenied("the header Signature is not the HMAC-SHA256 of the body")
    event = _json_of(request)
    form = EVENTS.get(str(event.get("type")))
    if form is not None:
        fields = _checked(form, event)
        services.record_payment(get_object_or_404(Customer, name=fields.pop("customer")), **fields)
    return JsonResponse({"recorded": form is not None})


class ErrorsAsJson(MiddlewareMixin):
    """Answer each expected error with its status. Django answers all others with 500."""

    def process_exception(self, request: HttpRequest, error: Exception) -> JsonResponse | None:
        for classes, status in STATUS_OF_ERROR.items():
            if isinstance(error, classes):
                reason = {"reason": error.reason} if isinstance(error, BankError) else {}
                return JsonResponse({**reason, "error": str(error)}, status=status)
        return None


def _json_of(request: HttpRequest) -> dict[str, Any]:
    # A page of another site cannot make a browser send this type, so the routes need no CSRF token.
    if request.content_type != "application/json":
        raise BadRequest("the Content-Type must be application/json")
    try:
        body = json.loads(request.body)
        json.dumps(body, ensure_ascii=False).encode()  # JSON allows half of a surrogate pair, but a database does not.
    except ValueError as error:
        raise BadRequest(f"the body is not JSON: {error}") from None
    if not isinstance(body, dict):
        raise BadRequest("the body must be a JSON object")
    return body


def _checked(form_class: type[Form], body: dict[str, Any]) -> dict[str, Any]:
    form = form_class(body)
    if not form.is_valid():
        raise BadRequest(" ".join(f"{field}: {errors[0]}" for field, errors in form.errors.items()))
    return dict(form.cleaned_data)


def _kind_of(account: str) -> str:
    """Return "paid" for "credit:ann:paid"."""
    return account.rpartition(":")[2]
