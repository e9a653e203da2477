from django.contrib.auth.models import User
from django.db import close_old_connections

import bessemer


@bessemer.task(retries=5)
def welcome(user_id: int) -> None:
    close_old_connections()  # A warm instance keeps its connection between tasks.
    user = User.objects.get(pk=user_id)
    user.email_user(f"Welcome, {user.username}", "Your account is ready.")
