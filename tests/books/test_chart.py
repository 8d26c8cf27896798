"""A chart is read as people save it, and a mistake in it is named with its line."""

import tracemalloc

import pytest

from bankd.books import Chart, ChartInvalid
from bankd.books.chart import FILE_BYTES_MAX, PATTERNS_MAX

TEXT = '# "Income:Fees" and "x*y"\n[accounts]\n"Assets:Bank Zürich" = ["ext:*"]\n"Income:Fees" = [\n  "fees",\n]\n'


@pytest.fixture
def load(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def load(content):
        (tmp_path / "chart.toml").write_bytes(content if isinstance(content, bytes) else content.encode())
        return Chart.load("chart.toml")

    return load


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_chart_is_read_as_editors_save_it(load, encoding, line_end):
    chart = load(TEXT.replace("\n", line_end).encode(encoding))
    assert chart.classes == {"Assets:Bank Zürich": ("ext:*",), "Income:Fees": ("fees",)}


@pytest.mark.parametrize(
    ("content", "said"),
    [
        (TEXT.replace('"Income:Fees" =', '"Revenue:Fees" ='), 'chart.toml:4 the class "Revenue:Fees" must begin with'),
        (TEXT.replace('"Income:Fees" =', '"Income::Fees" ='), "chart.toml:4 the class .* has a part that is empty"),
        (TEXT.replace('"Income:Fees" =', f'"Income:{"x" * 250}" ='), "chart.toml:4 .* longer than 256 bytes"),
        (TEXT.replace('"fees"', '"x*y"'), r'chart.toml:5 the pattern "x\*y" has a \* before its end'),
        (TEXT.replace('"fees"', '"ext:*"'), 'chart.toml:5 .* is in "Assets:Bank Zürich" already'),
        (TEXT.replace('"fees"', '""'), "chart.toml:5 .* can match no account"),
        (TEXT.replace('"fees"', "7"), 'chart.toml:4 "Income:Fees" needs a list of patterns'),
        (TEXT.replace('["ext:*"]', '"ext:*"'), "chart.toml:3 .* needs a list of patterns"),
        (TEXT + 'Assets.Cash = ["cash"]\n', 'chart.toml:7 "Assets" needs a list of patterns'),
        (TEXT + 'Income:Other = ["x"]\n', "chart.toml:7 column 7: .* straight quotes"),
        (TEXT + '"Income:Fees" = ["x"]\n', "chart.toml:7 column .* write each class only once"),
        (TEXT.replace("[accounts]", "[Accounts]"), 'chart.toml:2 "Accounts" is unknown'),
        (TEXT.replace("[accounts]", ""), r"chart.toml:3 .* below the line \[accounts\]"),
        ("", "chart.toml:1 the chart has no classes"),
        (TEXT.encode("cp1252"), "chart.toml:3 byte FC is not UTF-8"),
        (" " * (3 << 20), "larger than the limit of 2.0 MiB"),
    ],
    ids=range(16),
)
def test_mistake_is_named_with_its_line(load, content, said):
    with pytest.raises(ChartInvalid, match=said):
        load(content)


@pytest.mark.parametrize(
    ("content", "said"),
    [
        ("a." * 3000 + "a = []", "more than 100 characters outside quotes"),
        ("[" + '"#" . ' * 3000 + "a]", "more than 100 characters outside quotes"),
        ("x = {y = '\\', " + "a." * 3000 + "a = 1}", "more than 100 characters outside quotes"),
        ("a = " + "1" * 100_000, "more than 100 characters outside quotes"),
        ("x = [" + "{}," * 16_000 + "]", "more than 16,000 keys, tables and lists"),
        (f"'Income:{'x' * 50_000}' = []", "longer than 256 bytes"),
    ],
    ids=["dotted key", "dotted table", "after a backslash", "number", "tables", "class"],
)
def test_what_would_take_far_more_memory_than_its_text_is_refused_in_few_words(load, content, said):
    tracemalloc.start()
    try:
        with pytest.raises(ChartInvalid, match=f"chart.toml:7 .*{said}") as caught:
            load(TEXT + content)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < FILE_BYTES_MAX + (1 << 20)
    assert len(str(caught.value)) < 500


@pytest.mark.parametrize("written", ['"{}"', "'{}'", '"""\n{}"""', "'''\n{}'''", '"\\"{}\\\\"', '"""{}"a""""'])
def test_dots_in_strings_and_comments_count_for_no_limit(load, written):
    dots = "a." * 55
    [pattern] = load(f"[accounts] # it's {dots}\nAssets = [{written.format(dots)}] # {dots}").classes["Assets"]
    assert dots in pattern


@pytest.mark.slow
def test_chart_with_a_class_for_each_of_the_most_patterns_is_read(load):
    lines = [f'accounts."Assets:{number}" = ["a.{number}"]\n' for number in range(PATTERNS_MAX)]
    assert len(load("".join(lines)).classes) == PATTERNS_MAX


def test_chart_has_a_limit_on_its_patterns():
    patterns = [f"a{number}" for number in range(PATTERNS_MAX)]
    assert len(Chart({"Assets": patterns}).groups) == 2
    with pytest.raises(ChartInvalid, match="at most 4,000"):
        Chart({"Assets": [*patterns, "b"]})


def test_chart_has_a_limit_on_its_wildcards():
    wildcards = [f"a:*:{number}" for number in range(500)]
    assert Chart({"Assets": wildcards}).classes == {"Assets": tuple(wildcards)}
    with pytest.raises(ChartInvalid, match=r'"b:\*:c" is one too many: a chart has at most 500 with'):
        Chart({"Assets": [*wildcards, "b:*:c"]})


@pytest.mark.parametrize("rival", ["loan:1234:*", "loan:*:fees*", "loan:7:fee*", "loan:12345*"])
def test_wildcard_that_could_tie_with_a_pattern_of_another_class_is_refused(load, rival):
    with pytest.raises(ChartInvalid, match=r'chart.toml:3 the pattern "loan:\*:fees" ties with .* in "Income:Fees"'):
        load(TEXT.replace("ext:*", "loan:*:fees").replace('"fees"', f'"{rival}"'))
    no_rivals = ["loan:*", "loan:*:fines", "loan::fees", "card:*:fees"]
    assert len(Chart({"Assets": ["loan:*:fees", rival], "Income": no_rivals}).classes) == 2


def test_opening_is_equity_unless_the_chart_names_it():
    assert Chart({"Assets": ["*"]}).groups == {"Assets": ("*",), "Equity:Opening": ("@opening",)}
    assert Chart({"Assets": ["@opening"]}).groups == {"Assets": ("@opening",)}
