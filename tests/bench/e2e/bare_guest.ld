/* Lays bare_guest.cpp out as the first MiB of a disk. The boot sector loads the 32 sectors after it. */
OUTPUT_FORMAT(binary)
SECTIONS {
  .image 0x7c00 : { *(.boot) *(.text*) *(.rodata*) *(.data*) }
  ASSERT(SIZEOF(.image) <= 33 * 512, "the guest is too large for its boot sector")
  .bss 0x400000 (NOLOAD) : { *(.bss*) }
  /DISCARD/ : { *(*) }
}
