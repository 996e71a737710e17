"""A 1 MiB disk image whose boot sector is a complete guest that uses the screen, keyboard and mouse.

    select 320 x 200 pixels in 256 colours (int 10h), which QEMU shows as 640 x 400
    register a BIOS mouse callback (int 15h, c2h) that prints * to COM1 while the left button is down
    fill the screen with noise, so that it does not compress well; print ^
    loop: wait for a key (int 16h); paint the top 20 rows in the colour of its low four bits; print the key; repeat
"""

CODE = bytes.fromhex(
    "31c08ed88ec08ed0bc007cfbb81300cd10b805c2b703cd15b807c2bb667ccd15b800c2b701cd156800a00731ffb900fa"
    "6669db6d4ec6416681c3393000006689d866c1e818aae2e8b05ee8140031c0cd1650240f31ffb90019f3aa58e80200eb"
    "ecbaf803eec35589e55052f6460c017405b02ae8ebff5a585dcb"
)
SIZE = (640, 400)
# The keys that paint each colour, and the key for each combination of (red, green, blue) components.
BLUE, GREEN, RED = "a", "b", "d"
KEY_BY_COMPONENTS = {(False, False, True): BLUE, (False, True, False): GREEN, (True, False, False): RED}


def image():
    return (CODE.ljust(510, b"\0") + b"\x55\xaa").ljust(1 << 20, b"\0")


def key_of(red, green, blue):
    """Returns the key that paints this colour, or None if there is no such key."""
    return KEY_BY_COMPONENTS.get((red > 0, green > 0, blue > 0))
