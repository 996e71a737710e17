# A boot sector that keeps a counter in its TPM, accessed through the BIOS (TCG_PassThroughToTPM). It increments the
# counter at boot and for each line typed, and prints it as "count 0001". A new TPM starts at 1. On "o" it increments
# and powers off immediately. On "r" it resets the machine.
        .code16
        .set serial, 0x3f8
        .set answer, 0x8000
        .set base, 0x7c00
start:  xor %ax, %ax
        mov %ax, %ds
        mov %ax, %es
        mov $base + define - start, %di     # fails harmlessly if the counter exists
        call ask
count:  mov $base + increment - start, %di
        call ask
        mov $base + read - start, %di
        call ask
        mov $base + label - start, %si
        mov $6, %cx
        mov $serial, %dx
        rep outsb
        mov answer + 4 + 22, %bx            # the last two of the counter's eight bytes
        xchg %bl, %bh
        mov $4, %cx
digit:  rol $4, %bx
        mov %bl, %al
        and $15, %al
        cmp $10, %al
        sbb $0x69, %al
        das
        out %al, %dx
        loop digit
        mov $'\n', %al
        out %al, %dx
wait:   sti
        hlt
        mov $serial + 5, %dx
        in %dx, %al
        test $1, %al
        jz wait
        mov $serial, %dx
        in %dx, %al
        cmp $'\n', %al
        je count
        cmp $'r', %al
        je reset
        cmp $'o', %al
        jne wait
        mov $base + increment - start, %di
        call ask
        mov $0x604, %dx                     # ACPI: S5
        mov $0x2000, %ax
        out %ax, %dx
        jmp wait
reset:  mov $6, %al
        mov $0xcf9, %dx
        out %al, %dx
        jmp wait

ask:    movw $0, answer + 4 + 22
        mov $0xbb02, %eax
        mov $0x41504354, %ebx               # "TCPA"
        xor %ecx, %ecx
        xor %edx, %edx
        mov $answer, %si
        int $0x1a
        ret

        .macro command bytes, code
        .word 8 + \bytes, 0, 256, 0
        .byte 0x80, 2, 0, 0, 0, \bytes, 0, 0, 1, \code
        .byte 0x40, 0, 0, 1                 # owner authorization
        .endm
        .macro no_password
        .byte 0, 0, 0, 9, 0x40, 0, 0, 9, 0, 0, 0, 0, 0
        .endm
        .macro counter
        .byte 1, 0, 0, 1
        .endm

define: command 45, 0x2a                    # TPM2_NV_DefineSpace
        no_password
        .byte 0, 0, 0, 14
        counter
        .byte 0, 0x0b, 0, 2, 0, 0x12, 0, 0, 0, 8
increment:
        command 31, 0x34                    # TPM2_NV_Increment
        counter
        no_password
read:   command 35, 0x4e                    # TPM2_NV_Read
        counter
        no_password
        .byte 0, 8, 0, 0
label:  .ascii "count "
        .org 510
        .byte 0x55, 0xaa
