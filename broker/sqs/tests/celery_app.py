"""A Celery application whose only setting for Tidemill is the broker URL."""

import os
from pathlib import Path

from celery import Celery

app = Celery("jobs", broker=os.environ["BROKER_URL"])


@app.task(bind=True, acks_late=True)
def square(self, number, folder):
    if number == 3 and not self.request.retries:
        raise self.retry(countdown=0)
    Path(folder, str(number * number)).touch()
