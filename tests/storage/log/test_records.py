"""The bytes of the log, read by hand as the header of records.py describes them: the format is a promise."""

import struct

import pytest
from fastcrc.crc32 import iscsi as crc32c

from bankd.core.raft.messages import Entry, EntryType, HardState
from bankd.storage.log.records import BatchDamaged, BatchPosition, encode_batch, read_batch
from bankd.storage.log.segment import SegmentHeader, encode_header
from tests.storage.histories import IDENTITY, append, entry, vote

POSITION = BatchPosition(nonce=0x1122334455667788, sector=3, number=9, running_crc=0xCAFEF00D)
BEFORE = bytes(3 * 512)  # the sectors in front of POSITION


def test_batch_is_laid_out_as_documented():
    body = b"body"
    batch, running_crc = encode_batch(POSITION, [(HardState(5, "n2"), [entry(7, 5, body)])])
    assert (len(batch), batch[0], batch[511]) == (512, 0xFF, 0xFF)
    content = bytes(batch[1:511])

    data_bytes, sector, nonce, number, running_before, header_crc = struct.unpack_from("<IIQQII", content)
    assert (data_bytes, sector, nonce, number) == (32 + 25 + 2 + 25 + 4, 3, POSITION.nonce, 9)
    assert (running_before, header_crc) == (0xCAFEF00D, crc32c(content[:28]))

    length, vote_crc, index, term, record_type = struct.unpack_from("<IIQQB", content, 32)
    assert (length, index, term, record_type, content[57:59]) == (2, 0, 5, 64, b"n2")
    assert vote_crc == crc32c(content[32:36] + content[40:59], header_crc)

    length, entry_crc, index, term, record_type = struct.unpack_from("<IIQQB", content, 59)
    assert (length, index, term, record_type, content[84:88]) == (4, 7, 5, 1, body)
    assert entry_crc == crc32c(content[59:63] + content[67:88], vote_crc) == running_crc

    assert not any(content[88:])


def test_batch_of_several_sectors_has_edges_on_each_of_them():
    body = bytes(range(1, 251)) * 6
    batch, _ = encode_batch(POSITION, append(entry(7, 5, body)))
    assert len(batch) == 4 * 512
    assert batch[::512] == batch[511::512] == b"\xff" * 4
    end = 1 + 32 + 25 + len(body)  # in the fourth sector
    data = bytearray(batch[:end])
    data[511], data[1023], data[1535] = batch[end : end + 3]
    data[512], data[1024], data[1536] = batch[end + 3 : end + 6]
    assert data[1 + 32 + 25 :] == body
    assert not any(batch[end + 6 : -1])


def test_batch_of_any_size_reads_back():
    """Around one sector, two, and those where what moved off the edges has an edge of its own to step over."""
    for body_bytes in (*range(440, 470), *range(950, 990), *range(257 * 510 - 70, 257 * 510 + 10)):
        written = entry(7, 5, (bytes(range(1, 252)) * 600)[:body_bytes])
        batch, running_crc = encode_batch(POSITION, append(written))
        read = read_batch(BEFORE + bytes(batch), POSITION)
        assert (read.records, read.size, read.running_crc) == ((written,), len(batch), running_crc)
        assert len(batch) == -(-(32 + 25 + body_bytes) // 510) * 512


def test_segment_header_is_laid_out_as_documented():
    header = SegmentHeader(2, 40, 9, 0x1122334455667788, 4096, 0xCAFEF00D)
    sector = encode_header(header, IDENTITY)
    assert header.name == "0000000002-00000000000000000040.wal"
    assert struct.unpack_from("<8sIQQQQQQQIH2s", sector) == (
        *(b"BANKWAL\n", 2, 7, 0xABCDEF, 2, 40, 9, 0x1122334455667788, 4096, 0xCAFEF00D),
        *(2, b"n1"),
    )
    assert not any(sector[80:508])
    assert struct.unpack_from("<I", sector, 508) == (crc32c(sector[:508]),)


@pytest.mark.parametrize("entry_type", list(EntryType))
def test_every_entry_type_keeps_its_number_and_reads_back(entry_type):
    written = Entry(1, 1, entry_type, b"")
    batch, _ = encode_batch(POSITION, [(None, [written])])
    assert batch[1 + 32 + 24] == entry_type < 64
    assert read_batch(BEFORE + bytes(batch), POSITION).records == (written,)


def test_batch_of_an_unknown_record_type_is_refused():
    batch, _ = encode_batch(POSITION, vote(1))
    batch[1 + 32 + 24] = 77
    crc = crc32c(bytes(batch[33:37] + batch[41:58]), crc32c(bytes(batch[1:29])))
    struct.pack_into("<I", batch, 37, crc)
    with pytest.raises(BatchDamaged, match="a record type that this program knows, not 77"):
        read_batch(BEFORE + bytes(batch), POSITION)
