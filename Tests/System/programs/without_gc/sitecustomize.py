"""With this directory in PYTHONPATH, a short-lived Python program never searches for reference cycles, not even at its exit."""

import atexit
import gc

gc.disable()
atexit.register(gc.freeze)
