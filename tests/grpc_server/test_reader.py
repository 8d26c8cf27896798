import random

import pytest
from hpack import Encoder

from bankd.grpc_server.reader import Broken, FrameReader


def test_fields_are_decoded_as_they_were_sent_while_the_table_changes():
    """Clients in Go add each new grpc-timeout to the table, so that the index of older fields needs two bytes, until they are dropped."""
    encoder, reader, draw, blocks = Encoder(), FrameReader(), random.Random(1), []
    for _ in range(1000):
        fields = [(b":method", b"POST"), (b":path", b"/a"), (b"te", b"trailers"), (b"t", b"%du" % draw.randrange(150))]
        blocks.append(encoder.encode(fields))
        assert reader.decode(blocks[-1]) == fields
    assert any(block[1] == 0xFF for block in blocks)


@pytest.mark.parametrize("block", [b"\x82\xbe", b"\x82\xff\x00", b"\x82\xff", b"\x80", b"\x82\x20"])
def test_an_index_that_the_table_does_not_have_or_a_late_change_of_its_size_breaks_the_connection(block):
    with pytest.raises(Broken):
        FrameReader().decode(block)


@pytest.mark.parametrize("field", [(b"Upper", b"x"), (b"name", b"two\r\nlines")])
def test_a_malformed_field_stays_malformed_when_it_comes_from_the_table(field):
    encoder, reader = Encoder(), FrameReader()
    assert [reader.decode(encoder.encode([field])) for _ in range(2)] == [None, None]


def test_a_few_bytes_cannot_repeat_a_large_field_without_limit():
    encoder, reader, large = Encoder(), FrameReader(), (b"name", b"x" * 4000)
    reader.decode(encoder.encode([large]))
    with pytest.raises(Broken):
        reader.decode(encoder.encode([large] * 100))
