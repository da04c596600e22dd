"""An application of django-outbox-pattern; see frameworks_test.go."""

import base64
import json
import sys
from urllib.parse import urlparse

import django
from django.conf import settings
from django.core.management import call_command

step, dsn = sys.argv[1], urlparse(sys.argv[2])
settings.configure(
    INSTALLED_APPS=["django_outbox_pattern"],
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends.postgresql",
            "NAME": dsn.path[1:],
            "USER": dsn.username,
            "PASSWORD": dsn.password,
            "HOST": dsn.hostname,
            "PORT": dsn.port,
        }
    },
)
django.setup()

from django_outbox_pattern.choices import StatusChoice  # noqa: E402 (models need the settings)
from django_outbox_pattern.models import Published  # noqa: E402


def publish(invoice):
    return Published.objects.create(destination="/topic/invoices", version="v1", body={"invoice": invoice})


if step == "before":
    call_command("migrate", verbosity=0)
    Published.objects.filter(id=publish("sent").id).update(status=StatusChoice.SUCCEEDED)
    publish("pending")
elif step == "after":
    publish("später")
else:  # the library has no deserializer: its consumer parses the body as JSON
    records = json.load(sys.stdin)
    # walrelay has marked two rows, and the step "before" the first one.
    rows = Published.objects.filter(status=StatusChoice.SUCCEEDED).order_by("added")[1:]
    assert len(records) == len(rows) == 2, records
    for record, row in zip(records, rows):
        assert json.loads(base64.b64decode(record["value"])) == row.body, record
        assert row.headers.items() <= record["headers"].items(), record
