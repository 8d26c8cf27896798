"""Workbooks for tests, with exactly the XML that a test wants to see read."""

from io import BytesIO
from xml.sax.saxutils import escape, quoteattr
from zipfile import ZIP_DEFLATED, ZipFile

USUAL = (
    "http://schemas.openxmlformats.org/spreadsheetml/2006/main",
    "http://schemas.openxmlformats.org/officeDocument/2006/relationships",
)
STRICT = ("http://purl.oclc.org/ooxml/spreadsheetml/main", "http://purl.oclc.org/ooxml/officeDocument/relationships")
PACKAGE = "http://schemas.openxmlformats.org/package/2006"
TYPE = "application/vnd.openxmlformats-officedocument.spreadsheetml"
SHEET = "xl/worksheets/sheet1.xml"


def parts_of(rows, *, texts="shared", table=None, namespaces=USUAL):
    """A cell is a number, its own XML, or a text as it is stored: "shared", "inline" or for a "formula"."""
    main, relations = namespaces
    shared = []

    def cell(value):
        if not isinstance(value, str):
            return f"<c><v>{value}</v></c>"
        if value.startswith("<c"):
            return value
        if texts == "inline":
            return f'<c t="inlineStr"><is><t>{escape(value)}</t></is></c>'
        if texts == "formula":
            return f'<c t="str"><f>Z1</f><v>{escape(value)}</v></c>'
        shared.append(f"<si><t>{escape(value)}</t></si>")
        return f'<c t="s"><v>{len(shared) - 1}</v></c>'

    def refer_to(kind, target):
        one = f'<Relationship Id="r1" Type="{relations}/{kind}" Target="{target}"/>'
        return f'<Relationships xmlns="{PACKAGE}/relationships">{one}</Relationships>'

    data = "".join(f"<row>{''.join(map(cell, row))}</row>" for row in rows)
    parts = {
        "[Content_Types].xml": f'<Types xmlns="{PACKAGE}/content-types">'
        f'<Override PartName="/xl/workbook.xml" ContentType="{TYPE}.sheet.main+xml"/>'
        f'<Override PartName="/xl/sharedStrings.xml" ContentType="{TYPE}.sharedStrings+xml"/></Types>',
        "xl/workbook.xml": f'<workbook xmlns="{main}" xmlns:r="{relations}"><workbookPr/>'
        '<sheets><sheet name="Pay day" sheetId="1" r:id="r1"/></sheets></workbook>',
        "xl/_rels/workbook.xml.rels": refer_to("worksheet", "worksheets/sheet1.xml"),
        "xl/sharedStrings.xml": f'<sst xmlns="{main}">{"".join(shared)}</sst>',
        SHEET: f'<worksheet xmlns="{main}"><sheetData>{data}</sheetData></worksheet>',
    }
    if table:
        columns = "".join(f'<tableColumn name="{name}"/>' for name in rows[0])
        parts["xl/worksheets/_rels/sheet1.xml.rels"] = refer_to("table", "../tables/table1.xml")
        parts["xl/tables/table1.xml"] = (
            f'<table xmlns="{main}" displayName="Pay" {table}><tableColumns>{columns}</tableColumns></table>'
        )
    return parts


def zipped(parts, method=ZIP_DEFLATED):
    stream = BytesIO()
    with ZipFile(stream, "w", method) as archive:
        for name, text in parts.items():
            archive.writestr(name, text)
    return stream.getvalue()


def workbook(rows, **options):
    return zipped(parts_of(rows, **options))


def formatted(rows):
    """A cell may be a pair of a value and its number format, and `struck` as a third item strikes it through."""
    styles = [("General", False)]

    def cell(value):
        if not isinstance(value, tuple):
            return value
        styles.append((value[1], "struck" in value[2:]))
        is_text = isinstance(value[0], str)
        content = f't="inlineStr"><is><t>{escape(value[0])}</t></is>' if is_text else f"><v>{value[0]}</v>"
        return f'<c s="{len(styles) - 1}" {content}</c>'

    parts = parts_of([[*map(cell, row)] for row in rows])
    codes = (f'<numFmt numFmtId="{n}" formatCode={quoteattr(code)}/>' for n, (code, _) in enumerate(styles, 200))
    xfs = (f'<xf numFmtId="{n}" fontId="{is_struck:d}"/>' for n, (_, is_struck) in enumerate(styles, 200))
    fonts = "<fonts><font/><font><strike/></font></fonts>"
    content = f"<numFmts>{''.join(codes)}</numFmts>{fonts}<cellXfs>{''.join(xfs)}</cellXfs>"
    return zipped({**parts, "xl/styles.xml": f"<styleSheet>{content}</styleSheet>"})
