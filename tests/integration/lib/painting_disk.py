"""A disk image of 1 MiB whose boot sector is all of a guest with a screen, a keyboard and a mouse.

    choose 320 x 200 pixels in 256 colours (int 10h), which QEMU shows as 640 x 400
    ask the BIOS to call back for the mouse (int 15h, c2h): with the left button down, print * to COM1
    fill the screen with noise, so that no picture of it is small; print ^
    again: wait for a key (int 16h); paint the top 20 rows in the colour of its low four bits; print it; again
"""

CODE = bytes.fromhex(
    "31c08ed88ec08ed0bc007cfbb81300cd10b805c2b703cd15b807c2bb667ccd15b800c2b701cd156800a00731ffb900fa"
    "6669db6d4ec6416681c3393000006689d866c1e818aae2e8b05ee8140031c0cd1650240f31ffb90019f3aa58e80200eb"
    "ecbaf803eec35589e55052f6460c017405b02ae8ebff5a585dcb"
)
SIZE = (640, 400)
# What a key paints, and of each colour whether it has red, green and blue.
BLUE, GREEN, RED = "a", "b", "d"
PARTS = {(False, False, True): BLUE, (False, True, False): GREEN, (True, False, False): RED}


def image():
    return (CODE.ljust(510, b"\0") + b"\x55\xaa").ljust(1 << 20, b"\0")


def key_of(red, green, blue):
    """The key that has painted a pixel; None if none has."""
    return PARTS.get((red > 0, green > 0, blue > 0))
