"""Save workbooks that have LibreOffice's own formats for numbers and money, of every country, in column A.

    /usr/bin/python3 libreoffice_formats.py FOLDER

It writes FOLDER/own-N.xlsx. Only Debian's own Python has the module `uno`, so the test runs this file as a program.
"""

import os
import subprocess
import sys
import time
from pathlib import Path

CURRENCY, NUMBER, SCIENTIFIC, FRACTION = 8, 16, 32, 64  # of com.sun.star.util.NumberFormat
START_S = 120
LOCALES_IN_WORKBOOK = 40  # LibreOffice saves only about 4,000 styles, and silently drops the others.


def connect(uno, address):
    local = uno.getComponentContext()
    resolver = local.ServiceManager.createInstanceWithContext("com.sun.star.bridge.UnoUrlResolver", local)
    deadline = time.monotonic() + START_S
    while True:
        try:
            return resolver.resolve(f"uno:{address}StarOffice.ComponentContext")
        except uno.getClass("com.sun.star.connection.NoConnectException"):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def save_formats(uno, desktop, locales, path):
    def option(name, value):
        return uno.createUnoStruct("com.sun.star.beans.PropertyValue", Name=name, Value=value)

    document = desktop.loadComponentFromURL("private:factory/scalc", "_blank", 0, (option("Hidden", True),))
    formats, sheet = document.getNumberFormats(), document.Sheets.getByIndex(0)
    keys = [
        key
        for locale in locales
        for kind in (CURRENCY, NUMBER, SCIENTIFIC, FRACTION)
        for key in formats.queryKeys(kind, locale, True)
    ]
    sheet.getCellRangeByPosition(0, 0, 0, len(keys) - 1).setDataArray(((1.0,),) * len(keys))
    for row, key in enumerate(keys):
        sheet.getCellByPosition(0, row).setPropertyValue("NumberFormat", key)
    document.storeToURL(path.as_uri(), (option("FilterName", "Calc MS Excel 2007 XML"),))
    document.close(True)


def main(folder):
    import uno

    address = f"pipe,name=formats{os.getpid()};urp;"
    profile = f"-env:UserInstallation={(folder / 'profile').as_uri()}"
    with subprocess.Popen(["soffice", profile, "--headless", "--norestore", f"--accept={address}"]) as office:
        try:
            context = connect(uno, address)
        except BaseException:
            office.terminate()
            raise
        desktop = context.ServiceManager.createInstanceWithContext("com.sun.star.frame.Desktop", context)
        try:
            locale_data = context.ServiceManager.createInstanceWithContext("com.sun.star.i18n.LocaleData", context)
            locales = locale_data.getAllInstalledLocaleNames()
            for start in range(0, len(locales), LOCALES_IN_WORKBOOK):
                save_formats(uno, desktop, locales[start : start + LOCALES_IN_WORKBOOK], folder / f"own-{start}.xlsx")
        finally:
            desktop.terminate()


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
