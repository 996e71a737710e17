// A guest without an operating system that puts load on its virtio disk. It needs so few
// instructions for a request that the disk is measured even under emulation. It boots from that
// disk, and leaves the first MiB alone. bare_guest.py drives it through the serial console:
//
//   a command:   MILLISECONDS IN_FLIGHT KIB PERCENT_WRITES MODE     with 0 ms: one pass over the
//   disk its answer:  done OPERATIONS MICROSECONDS LONGEST_MICROSECONDS ERRORS .
//
// It is compiled for 32 bits and without libraries. Its addresses are those of QEMU's q35 machine.

asm(R"(
  .pushsection .boot, "ax"
  .code16
  .globl _start
_start:                     # loads the other sectors, and enters protected mode
  cli; xor %ax, %ax; mov %ax, %ds
  mov $other_sectors, %si; mov $0x42, %ah; int $0x13
  cli; lgdt gdt; mov $0x11, %eax; mov %eax, %cr0; ljmp $8, $1f
  .code32
1:
  mov $16, %ax; mov %ax, %ds; mov %ax, %es; mov %ax, %ss; mov $0x80000, %esp
  call run_guest
wait_for_interrupt:
  sti; hlt
on_interrupt:               # acknowledges any interrupt, and returns from wait_for_interrupt
  movl $0, 0xfee000b0; add $12, %esp; ret
other_sectors:
  .word 16, 32, 0x7e00, 0; .quad 1
gdt:
  .word 23; .long gdt; .word 0; .quad 0xcf9b000000ffff, 0xcf93000000ffff
  .org 510
  .word 0xaa55
  .popsection
)");

extern "C" void wait_for_interrupt();
extern "C" void on_interrupt();

namespace {

using u8 = unsigned char;
using u16 = unsigned short;
using u32 = unsigned;
using u64 = unsigned long long;
using ticks = long long;

enum class mode : u32 {
  scattered,
  sequential,
  own_flushes,     // each write is followed by its own flush
  shared_flushes,  // the writes that wait share the next flush, as on one queue of Linux
  read_back,       // each write is read again and compared; needs one request in flight
};
enum operation : u32 { op_read = 0, op_write = 1, op_flush = 4 };

constexpr u32 slots = 256;
constexpr u32 reserved_kib = 1024;
constexpr u32 written_at = 0x800000;  // this and the next: the buffers that all requests share
constexpr u32 read_at = 0xa00000;
constexpr u32 words_per_mib = 1 << 18;

// ---------------------------------------------------------------- the machine

constexpr u16 serial_data = 0x3f8, serial_status = 0x3fd, pci_address = 0xcf8, pci_data = 0xcfc;

template <class T>
volatile T& at(u32 address) {
  return *reinterpret_cast<volatile T*>(address);
}
u32 address_of(const volatile void* p) { return reinterpret_cast<u32>(p); }
template <class T>
void out(u16 port, T value) {
  asm volatile("out %0, %1" ::"a"(value), "d"(port));
}
template <class T>
T in(u16 port) {
  T value;
  asm volatile("in %1, %0" : "=a"(value) : "d"(port));
  return value;
}
u32 pci_config(u32 device, u32 offset) {
  out<u32>(pci_address, 1U << 31 | device << 11 | offset);
  return in<u32>(pci_data);
}
ticks now() { return static_cast<ticks>(__builtin_ia32_rdtsc()); }

void print(const char* text) {
  for (; *text != 0; ++text) {
    while ((in<u8>(serial_status) & 32) == 0) {
    }
    out(serial_data, *text);
  }
}
void print_number(u32 n) {
  char text[12];
  char* first = text + 11;
  *first = 0;
  do *--first = static_cast<char>('0' + n % 10);
  while ((n /= 10) != 0);
  *--first = ' ';
  print(first);
}
u32 read_number() {
  for (u32 n = 0;;) {
    while ((in<u8>(serial_status) & 1) == 0) wait_for_interrupt();
    const auto c = in<u8>(serial_data);
    if (c < '0') return n;
    n = n * 10 + c - '0';
  }
}

void enable_interrupts() {
  static u64 gates[48];
  for (auto& gate : gates) gate = 0x8e0000080000ULL | reinterpret_cast<u32>(&on_interrupt);
  const struct [[gnu::packed]] {
    u16 limit;
    const void* gates;
  } table{sizeof gates - 1, gates};
  asm volatile("fninit; lidt %0" ::"m"(table) : "memory");
  // The PIC starts at vector 32, and passes only the serial port's interrupt.
  out<u8>(0x20, 0x11);
  out<u8>(0x21, 32);
  out<u8>(0x21, 4);
  out<u8>(0x21, 3);
  out<u8>(0x21, 0xef);
  out<u8>(serial_data + 1, 1);
  out<u8>(serial_data + 4, 11);
}

/// Compares the time stamp counter with ACPI's timer.
double measure_ticks_per_us() {
  constexpr u16 timer = 0x608;
  const auto first = in<u32>(timer);
  const auto began = now();
  u32 passed = 0;
  while (passed < 1'000'000) passed = (in<u32>(timer) - first) & 0xffffff;
  return static_cast<double>(now() - began) / (passed / 3.579545);
}

// ---------------------------------------------------------------- the disk (virtio 1.0)

struct descriptor {
  enum flag : u16 { has_next = 1, is_written_by_device = 2, is_indirect = 4 };
  u64 address;
  u32 bytes;
  u16 flags;
  u16 next;
};
struct request {
  descriptor parts[3];
  operation op;  // this and the next two are the header for the device
  u32 unused;
  u64 sector;
  ticks began;
  u8 status;
};
struct available_ring {
  u16 flags, index, ring[slots];
};
struct used_ring {
  u16 flags, index;
  struct {
    u32 id, bytes;
  } ring[slots];
};

alignas(4096) descriptor descriptors[slots];
alignas(4096) volatile available_ring available;
alignas(4096) volatile used_ring used;
request requests[slots];
u16 taken;      // of used.ring
u16 announced;  // of available.ring
u32 registers;
u32 disk_kib;

void attach_disk() {
  u32 device = 0;
  while (pci_config(device, 0) != 0x10011af4 && pci_config(device, 0) != 0x10421af4) ++device;
  registers = pci_config(device, 0x20) & ~15U;
  auto& status = at<u8>(registers + 20);
  status = 0;
  status = 3;
  u32 msix = pci_config(device, 0x34) & 255;
  while ((pci_config(device, msix) & 255) != 0x11) msix = pci_config(device, msix) >> 8 & 255;
  out<u32>(pci_data, pci_config(device, msix) | 1U << 31);
  const u32 vector = pci_config(device, 0x14) & ~15U;
  at<u32>(vector) = 0xfee00000;
  at<u32>(vector + 8) = 47;
  at<u32>(vector + 12) = 0;
  at<u32>(registers + 8) = 0;  // the features: flushes, indirect descriptors, and version 1
  at<u32>(registers + 12) = 1 << 9 | 1 << 28;
  at<u32>(registers + 8) = 1;
  at<u32>(registers + 12) = 1;
  status = 11;
  at<u16>(registers + 22) = 0;  // the queue
  at<u16>(registers + 24) = slots;
  at<u16>(registers + 26) = 0;
  at<u32>(registers + 32) = address_of(descriptors);
  at<u32>(registers + 40) = address_of(&available);
  at<u32>(registers + 48) = address_of(&used);
  at<u16>(registers + 28) = 1;
  status = 15;
  disk_kib = at<u32>(registers + 0x2000) / 2 - reserved_kib;
}

void submit(request& r, operation op, u32 kib) {
  constexpr u16 to_guest = descriptor::is_written_by_device | descriptor::has_next;
  const auto number = static_cast<u16>(&r - requests);
  u32 count = 0;
  r.op = op;
  r.parts[count++] = {address_of(&r.op), 16, descriptor::has_next, 1};
  if (op == op_write) r.parts[count++] = {written_at, kib << 10, descriptor::has_next, 2};
  if (op == op_read) r.parts[count++] = {read_at, kib << 10, to_guest, 2};
  r.parts[count++] = {address_of(&r.status), 1, descriptor::is_written_by_device, 0};
  descriptors[number] = {address_of(r.parts), count * 16, descriptor::is_indirect, 0};
  available.ring[available.index % slots] = number;
  asm volatile("" ::: "memory");
  available.index = static_cast<u16>(available.index + 1);
}

/// Tells the device about the submitted requests only when none has completed.
request& next_completed() {
  if (taken == used.index) {
    __sync_synchronize();
    if (announced != available.index && (used.flags & 1) == 0) at<u16>(registers + 0x3000) = 0;
    announced = available.index;
  }
  while (taken == used.index) wait_for_interrupt();
  return requests[used.ring[taken++ % slots].id];
}

// ---------------------------------------------------------------- the load

u64 seed;
double ticks_per_us;
u32 random() { return static_cast<u32>((seed = seed * 6364136223846793005ULL + 1) >> 33); }

struct request_list {
  void push(request& r) { all[size++] = &r; }
  request& pop() { return *all[--size]; }
  request* all[slots];
  u32 size;
};
request_list unflushed;  // completed writes that wait for the next shared flush
request_list flushing;   // those that the flush in flight covers

struct load {
  void run() {
    const auto began = now();
    until = began + static_cast<ticks>(milliseconds * 1000.0 * ticks_per_us);
    for (; active < in_flight; ++active) begin(requests[active]);
    while (active > 0) on_completed(next_completed());
    print("done");
    print_number(completed);
    print_number(static_cast<u32>(static_cast<double>(now() - began) / ticks_per_us));
    print_number(static_cast<u32>(static_cast<double>(longest) / ticks_per_us));
    print_number(errors);
    print(" .\n");
  }
  void begin(request& r) {
    const u32 block = how == mode::sequential ? begun : random();
    ++begun;
    r.sector = 2ULL * (reserved_kib + block % (disk_kib / kib) * kib);
    r.began = now();
    at<u32>(written_at) = at<u32>(written_at) + 1;
    submit(r, random() % 100 < percent_writes ? op_write : op_read, kib);
  }
  void on_completed(request& r) {
    if (r.status != 0) ++errors;
    if (how == mode::shared_flushes) return share_flush(r);
    if (r.op == op_write && how == mode::own_flushes) return submit(r, op_flush, 0);
    if (r.op == op_write && how == mode::read_back) return submit(r, op_read, kib);
    if (how == mode::read_back && at<u32>(read_at) != at<u32>(written_at)) ++errors;
    end(r);
  }
  void share_flush(request& r) {
    if (r.op == op_write) unflushed.push(r);
    if (r.op == op_flush)
      while (flushing.size > 0) end(flushing.pop());
    if (flushing.size > 0 || unflushed.size == 0) return;
    while (unflushed.size > 0) flushing.push(unflushed.pop());
    submit(*flushing.all[0], op_flush, 0);
  }
  void end(request& r) {
    const auto ended = now();
    ++completed;
    if (ended - r.began > longest) longest = ended - r.began;
    if (milliseconds != 0 ? ended < until : begun < disk_kib / kib) return begin(r);
    --active;
  }

  u32 milliseconds = read_number();
  u32 in_flight = read_number();
  u32 kib = read_number();
  u32 percent_writes = read_number();
  mode how = mode{read_number()};

  ticks until = 0;
  ticks longest = 0;
  u32 active = 0;
  u32 begun = 0;
  u32 completed = 0;
  u32 errors = 0;
};

}  // namespace

extern "C" void run_guest() {
  enable_interrupts();
  attach_disk();
  seed = static_cast<u64>(now());
  for (u32 i = 0; i < words_per_mib; ++i) at<u32>(written_at + 4 * i) = random();
  ticks_per_us = measure_ticks_per_us();
  for (print("\nloaded\n");;) {
    load next;
    for (u32 i = 1; i < words_per_mib; i += 1024)
      at<u32>(written_at + 4 * i) = random();  // new data
    next.run();
  }
}
