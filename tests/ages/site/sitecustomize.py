"""Python imports this module at its start, in each process that a test starts within `aged()`."""

import os

from small_files import FILE_ROWS_VARIABLE, use_small_files

use_small_files(int(os.environ[FILE_ROWS_VARIABLE]))
