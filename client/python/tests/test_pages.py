"""A read in pages decodes each page while the member prepares the next one."""

import asyncio
from unittest.mock import patch

import pytest
from simulation import Member, settle, simulated

import pawl
from pawl import _keys
from pawl._messages import Pair, decode_pairs
from pawl.aio import Client

A, B, C = (Pair(key, 1, b"value") for key in (b"a", b"b", b"c"))


@simulated
async def test_page_is_decoded_after_the_next_one_is_requested(aio: Client, member: Member):
    last, requests_at_decoding = asyncio.Future(), []

    def decode(texts):
        if len(texts) == 2:
            requests_at_decoding.append(len(member.sent("range")))
        return decode_pairs(texts)

    member.script["range"] = [member.page(A, B, more=True), last]
    with patch.object(_keys, "decode_pairs", decode):
        read = asyncio.ensure_future(aio.get_prefix(""))
        await settle()
        assert requests_at_decoding == [2]
        last.set_result(member.page(C))
        assert list(await read) == ["a", "b", "c"]
    assert requests_at_decoding == [2]


@pytest.mark.parametrize("position", range(4))
@simulated
async def test_malformed_pair_fails_the_read(aio: Client, member: Member, position):
    pairs = [A, B, C, Pair(b"d", 1)]
    pairs[position] = {"key": "?"}
    member.script["range"] = [member.page(*pairs[:2], more=True), member.page(*pairs[2:])]
    with pytest.raises(pawl.Unavailable, match="malformed"):
        await aio.get_prefix("")
