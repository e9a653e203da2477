from django.contrib.auth.models import User
from django.db import transaction
from django.http import HttpRequest, JsonResponse

from shop.tasks import welcome


def signup(request: HttpRequest) -> JsonResponse:
    with transaction.atomic():
        user = User.objects.create_user(request.POST["username"], request.POST["email"])
        welcome.submit(user.pk)
    return JsonResponse({"id": user.pk}, status=201)
