"""Fenced writes to one object in S3, with boto3 1.36 or later. See docs/develop/fencing.md.

Usage: python3 fence_s3.py BUCKET KEY TEXT
"""

import json
import sys

import boto3
from botocore.exceptions import ClientError

import pawl

# S3 returns these if the condition of a write fails, or if another write runs at the same time.
CONFLICTS = {"PreconditionFailed", "ConditionalRequestConflict"}


class FencedObject:
    """An object whose content is {"token": ..., "value": ...}, for an exclusive lock."""

    def __init__(self, bucket: str, key: str, token: int) -> None:
        self._s3 = boto3.client("s3")
        self._name = {"Bucket": bucket, "Key": key}
        self._token = token
        self._condition = {"IfNoneMatch": "*"}

    def claim(self) -> list[str]:
        """Make the writes of all earlier holders fail, and return the value."""
        while True:
            value = self._read()
            if self._try_put(value):
                return value

    def write(self, value: list[str]) -> None:
        """Replace the value. This raises RuntimeError if a later holder has claimed the object."""
        # If a response is lost, the retry of boto3 conflicts with its own first attempt.
        while not self._try_put(value):
            self._read()

    def _try_put(self, value: list[str]) -> bool:
        content = json.dumps({"token": self._token, "value": value})
        try:
            response = self._s3.put_object(Body=content, **self._name, **self._condition)
        except ClientError as error:
            if error.response["Error"]["Code"] not in CONFLICTS:
                raise
            return False
        self._condition = {"IfMatch": response["ETag"]}
        return True

    def _read(self) -> list[str]:
        try:
            response = self._s3.get_object(**self._name)
        except self._s3.exceptions.NoSuchKey:
            return []
        content = json.load(response["Body"])
        if content["token"] > self._token:
            raise RuntimeError(f"token {self._token} is older than {content['token']}")
        self._condition = {"IfMatch": response["ETag"]}
        return list(content["value"])


BUCKET, KEY, TEXT = sys.argv[1:]

with pawl.connect() as client, client.lock("report") as lock:
    reports = FencedObject(BUCKET, KEY, lock.token)
    earlier = reports.claim()
    reports.write([*earlier, TEXT])
