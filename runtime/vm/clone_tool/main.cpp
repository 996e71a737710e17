// The clone tool: a small program that the node runs in a guest before it saves the guest's memory.
//
//   PROGRAM REQUEST SCRIPT
//
// REQUEST is a hex-encoded `hold` request that lists the guest's NICs (protocol.hpp). SCRIPT is the
// text of renew.sh. If REQUEST is `release` instead, the tool only thaws what an earlier instance
// has frozen, even if that instance has died.
//
// The tool freezes the guest's processes, prints `done` or an error, and waits in the background.
// It is therefore already running in every clone of the saved memory, and needs no disk access or
// fork there. In the source VM, a `release` request or a timeout thaws the processes. In a clone, a
// `renew` request thaws them after giving the clone its own identity.
#include <asm/ioctl.h>
#include <linux/poll.h>
#include <linux/random.h>
#include <linux/time_types.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "runtime/vm/clone_tool/freeze.hpp"
#include "runtime/vm/clone_tool/interfaces.hpp"
#include "runtime/vm/clone_tool/protocol.hpp"
#include "runtime/vm/clone_tool/script.hpp"
#include "runtime/vm/clone_tool/system.hpp"

namespace blixard::clone_tool {
namespace {

freezer processes;  // too large for the stack

/// Returns the UUID that QEMU was started with, or an empty text if the kernel denies port access.
/// Reads it from QEMU (fw_cfg), because the UUID that the firmware reported is in guest memory and
/// is therefore the same in a clone.
text read_machine_uuid() {
  constexpr std::uint16_t selector_port = 0x510;
  constexpr std::uint16_t data_port = 0x511;
  constexpr std::uint16_t uuid_item = 2;
  text uuid;
  if (call(__NR_ioperm, selector_port, 2, 1) < 0) return uuid;
  asm volatile("outw %0, %1" : : "a"(uuid_item), "d"(selector_port));
  for (int i = 0; i < 16; ++i) {
    char byte = 0;
    asm volatile("inb %1, %0" : "=a"(byte) : "d"(data_port));
    uuid.add(std::string_view{&byte, 1});
  }
  call(__NR_ioperm, selector_port, 2, 0);
  return uuid;
}

/// Adds entropy and forces a reseed. Without the reseed, the output would not change for up to a
/// minute.
failure reseed(const order& clone) {
  const struct {
    int bits, bytes;
    decltype(order::entropy) entropy;
  } more{8 * sizeof clone.entropy, sizeof clone.entropy, clone.entropy};
  const file generator{"/dev/urandom", O_WRONLY};
  long result = call(__NR_ioctl, generator.fd(), RNDADDENTROPY, &more);
  if (result >= 0) result = call(__NR_ioctl, generator.fd(), RNDRESEEDCRNG, 0);
  return failure_if_error(result, "reseed the kernel's random number generator");
}

failure set_clock(std::uint64_t unix_ms) {
  const auto ms = static_cast<long>(unix_ms);
  const __kernel_timespec now{ms / 1000, ms % 1000 * 1'000'000};
  return failure_if_error(call(__NR_clock_settime, 0, &now), "set its clock");
}

class controller {
 public:
  explicit controller(const order& source) : source_(source) {}

  [[nodiscard]] failure hold(long agent, const char* renew_sh);
  /// Handles requests, and returns when the processes may be thawed.
  void wait(const file& orders, const file& answer);

 private:
  [[nodiscard]] failure renew(const order& clone);
  [[nodiscard]] bool is_source() const {
    return !is_clone_ && read_machine_uuid().view() == machine_.view();
  }

  const order& source_;
  script script_;
  const text machine_ = read_machine_uuid();
  bool is_clone_ = false;
  std::array<guest_link, links_max> links_;
};

failure controller::hold(long agent, const char* renew_sh) {
  for (std::size_t i = 0; i < source_.link_count; ++i) {
    links_[i] = find_link(source_.links[i].mac);
    if (links_[i].index == 0)
      return failure{"it has no NIC with the MAC address ", text_of(source_.links[i].mac)};
  }
  if (const auto problem = script_.start(renew_sh); !problem.empty()) return problem;
  // Sync for clones that boot from disk. This must precede the freeze, because a file system may be
  // served by a process.
  call(__NR_sync);
  return processes.freeze_all(agent);
}

failure controller::renew(const order& clone) {
  if (clone.link_count != source_.link_count)
    return failure{"it has ", long{clone.link_count}, " NICs, but the template has ",
                   long{source_.link_count}};
  if (const auto problem = reseed(clone); !problem.empty()) return problem;
  if (const auto problem = set_clock(clone.unix_ms); !problem.empty()) return problem;
  constexpr std::size_t fixed = 4;
  const auto former_name = read_file(text{"/proc/sys/kernel/hostname"});
  auto former = former_name.view();
  std::array<text, fixed + links_max> lines{
      text{clone.hostname.data()}, text{take_until(former, '\n')}, text{clone.machine_id.data()},
      text{clone.instance_id.data()}};
  const std::string_view name{clone.hostname.data()};
  if (const long result = call(__NR_sethostname, name.data(), name.size()); result < 0)
    return failure_if_error(result, "set its host name");
  for (std::size_t i = 0; i < clone.link_count; ++i) {
    const auto changed = change_link(links_[i].index, source_.links[i], clone.links[i]);
    if (!changed.problem.empty()) return failure{links_[i].name, ": ", changed.problem};
    lines[fixed + i] = text{links_[i].name,
                            " ",
                            long{links_[i].index},
                            " ",
                            text_of(source_.links[i].mac),
                            " ",
                            text_of(clone.links[i].mac),
                            changed.has_address ? " set" : " ask"};
  }
  return script_.run({lines.data(), fixed + clone.link_count});
}

void controller::wait(const file& orders, const file& answer) {
  while (true) {
    pollfd next{static_cast<int>(orders.fd()), POLLIN, 0};
    const long ready = call(__NR_poll, &next, 1, source_.hold_ms);
    if (ready == 0 && is_source()) return;
    order received;
    if (ready <= 0 || call(__NR_read, orders.fd(), &received, sizeof received) <= 0) continue;
    if (received.what == verb::release && is_source()) {
      // Reseed, or a restored snapshot would repeat the random numbers that the source generates
      // next.
      if (received.its_version == version && received.unix_ms != 0) (void)reseed(received);
      return;
    }
    is_clone_ = true;
    const auto problem = received.its_version != version
                             ? failure{"its memory was saved by another release"}
                         : received.what == verb::renew ? renew(received)
                                                        : failure{"it is a clone"};
    if (problem.empty()) return;
    answer.write(problem.view());
  }
}

/// Takes the lock. An earlier instance that missed its `release` may still hold it, and is sent
/// one.
bool acquire_lock(const file& lock) {
  constexpr int exclusive_nonblocking = 2 | 4;
  for (int tries = 0; tries < 200; ++tries) {
    if (call(__NR_flock, lock.fd(), exclusive_nonblocking) == 0) return true;
    const order release;
    if (tries == 0)
      file{orders_path, O_WRONLY | O_NONBLOCK}.write(
          {reinterpret_cast<const char*>(&release), sizeof release});
    sleep_ms(50);
  }
  return false;
}

/// Prints the result and closes the output, because the agent waits until the output is closed.
void report(std::string_view what) {
  file{1}.write(what);
  call(__NR_close, 0);
  call(__NR_close, 2);
  for (int fd = 0; fd < 3; ++fd) call(__NR_open, "/dev/null", O_RDWR);
}

void serve(const order& source, const char* renew_sh, long agent) {
  const file lock{directory, O_RDONLY | O_DIRECTORY};
  if (!acquire_lock(lock)) return report("they are already frozen for another snapshot");
  const bool has_died = processes.inherit();
  if (source.what == verb::release) {
    for (const char* path : {orders_path, answer_path, output_path}) call(__NR_unlink, path);
    processes.thaw();
    return report(has_died ? recovered : done);
  }
  constexpr int named_pipe = 0010600;
  call(__NR_mknod, orders_path, named_pipe, 0);
  const file orders{orders_path, O_RDWR | O_NONBLOCK};
  const file answer{answer_path, O_RDWR | O_CREAT | O_TRUNC};
  controller self{source};
  auto problem =
      failure_if_error(orders.fd() < 0 ? orders.fd() : answer.fd(), "create its files in /dev");
  if (problem.empty()) problem = self.hold(agent, renew_sh);
  report(problem.empty() ? done : problem.view());
  raise_priority(0);
  if (problem.empty()) self.wait(orders, answer);
  for (const char* path : {orders_path, answer_path, output_path}) call(__NR_unlink, path);
  processes.thaw();
  answer.write(done);
}

bool parse(std::string_view hex, order& into) {
  if (hex.size() != 2 * sizeof into) return false;
  const auto digit = [](char c) { return c <= '9' ? c - '0' : c - 'a' + 10; };
  auto* bytes = reinterpret_cast<unsigned char*>(&into);
  for (std::size_t i = 0; i < sizeof into; ++i)
    bytes[i] = static_cast<unsigned char>(16 * digit(hex[2 * i]) + digit(hex[2 * i + 1]));
  return (into.what == verb::hold || into.what == verb::release) && into.link_count <= links_max;
}

int begin(long argc, const char* const* argv) {
  order source;
  if (argc != 3 || !parse(argv[1], source)) return 2;
  call(__NR_unlink, argv[0]);
  const long agent = call(__NR_getppid);
  const long first = call(__NR_getpid);
  if (const long child = call(__NR_fork); child != 0) return child < 0 ? 1 : 0;
  // Nothing may kill this process while the others are frozen: not a kill of the agent's command, a
  // closed pipe or the OOM killer.
  survive_broken_pipes();
  call(__NR_setsid);
  write_file(text{"/proc/self/oom_score_adj"}, "-1000");
  // Wait for the parent to exit, or it would be frozen too.
  while (call(__NR_getppid) == first) sleep_ms(1);
  serve(source, argv[2], agent);
  return 0;
}

}  // namespace
}  // namespace blixard::clone_tool

/// `stack` is the initial process stack: argc, followed by argv.
extern "C" [[gnu::used]] void clone_tool_main(const long* stack) {
  using namespace blixard::clone_tool;
  call(__NR_exit, begin(stack[0], reinterpret_cast<const char* const*>(stack + 1)));
}

asm(".text\n.globl _start\n_start: mov %rsp, %rdi\ncall clone_tool_main");
