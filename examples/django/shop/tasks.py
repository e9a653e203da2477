from django.contrib.auth.models import User

import bessemer


@bessemer.task(retries=5)
def welcome(user_id: int) -> None:
    user = User.objects.get(pk=user_id)
    user.email_user(f"Welcome, {user.username}", "Your account is ready.")
