"""A fenced transaction in PostgreSQL, with psycopg 3. See docs/fencing.md.

Usage: python3 fence_postgres.py postgresql://USER@HOST/DATABASE TEXT
"""

import sys

import psycopg

import pawl

URL, TEXT = sys.argv[1:]

# The connection commits at the end of the block, before the lock is released.
with pawl.connect() as client, client.lock("report") as lock, psycopg.connect(URL) as database:
    database.execute("SELECT fence('report', %s, %s)", (lock.token, lock.holder_token))
    database.execute("INSERT INTO reports VALUES (%s)", (TEXT,))
