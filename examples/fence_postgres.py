"""A fenced transaction in PostgreSQL, with psycopg 3. See docs/develop/fencing.md.

Usage: python3 fence_postgres.py postgresql://USER@HOST/DATABASE TEXT
"""

import sys
import time

import psycopg

import pawl

URL, TEXT = sys.argv[1:]

FENCE = "SELECT fence('report', %s, %s)"
TRANSIENT = {"40001", "40P01", "55P03"}  # serialization failure, deadlock, lock timeout

with (
    pawl.connect() as client,
    client.lock("report") as lock,
    psycopg.connect(URL, autocommit=True) as database,
):
    tokens = lock.token, lock.holder_token
    while True:
        try:
            database.execute(FENCE, tokens)  # The claim is needed once per grant.
            with database.transaction():
                database.execute(FENCE, tokens)
                database.execute("INSERT INTO reports VALUES (%s)", (TEXT,))
            break
        except psycopg.Error as error:
            if error.sqlstate not in TRANSIENT or not lock.is_held:
                raise
            time.sleep(0.1)
