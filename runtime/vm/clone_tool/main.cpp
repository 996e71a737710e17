// The keeper: a program of a few kilobytes that a node gives to a guest before its memory is saved.
//
//   keeper ORDER SCRIPT     ORDER: an `order` to hold, with the guest's links, in hexadecimal
//
// It holds the guest's programs still, prints `done` or what has failed, and waits in the
// background. So it waits in each copy of that memory, too, and has there what it needs without a
// disk or a fork. `release`, or the end of its patience, lets the programs of the source go on;
// `renew` those of a copy, once that is a machine of its own. SCRIPT is renew.sh.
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

holder programs;  // too large for the stack

/// The UUID that QEMU was started with. What the firmware has said of it is in the memory, and so
/// the same in a copy: this asks QEMU itself (fw_cfg). Empty where the kernel does not let it.
text machine_now() {
  constexpr std::uint16_t selector_port = 0x510;
  constexpr std::uint16_t data_port = 0x511;
  constexpr std::uint16_t uuid_item = 2;
  text uuid;
  if (call(__NR_ioperm, selector_port, 2, 1) < 0) return uuid;
  asm volatile("outw %0, %1" : : "a"(uuid_item), "d"(selector_port));
  for (int i = 0; i < 16; ++i) {
    char byte = 0;
    asm volatile("inb %1, %0" : "=a"(byte) : "d"(data_port));
    uuid.add({&byte, 1});
  }
  call(__NR_ioperm, selector_port, 2, 0);
  return uuid;
}

/// Adding alone would change nothing that is drawn in the next minute.
failure reseed(const order& copy) {
  const struct {
    int bits, bytes;
    decltype(order::entropy) entropy;
  } more{8 * sizeof copy.entropy, sizeof copy.entropy, copy.entropy};
  const file generator{"/dev/urandom", O_WRONLY};
  long result = call(__NR_ioctl, generator.fd(), RNDADDENTROPY, &more);
  if (result >= 0) result = call(__NR_ioctl, generator.fd(), RNDRESEEDCRNG, 0);
  return unless(result, "reseed the kernel's generator");
}

failure set_clock(std::uint64_t unix_ms) {
  const auto ms = static_cast<long>(unix_ms);
  const __kernel_timespec now{ms / 1000, ms % 1000 * 1'000'000};
  return unless(call(__NR_clock_settime, 0, &now), "set its clock");
}

class keeper {
 public:
  explicit keeper(const order& source) : source_(source) {}

  [[nodiscard]] failure hold(long agent, const char* renew_sh);
  /// Returns when the programs may go on.
  void wait(const file& orders, const file& answer);

 private:
  [[nodiscard]] failure renew(const order& copy);
  [[nodiscard]] bool is_source() const {
    return !is_copy_ && machine_now().view() == machine_.view();
  }

  const order& source_;
  script script_;
  const text machine_ = machine_now();
  bool is_copy_ = false;
  std::array<guest_link, links_max> links_;
};

failure clone_tool::hold(long agent, const char* renew_sh) {
  for (std::size_t i = 0; i < source_.link_count; ++i) {
    links_[i] = find_link(source_.links[i].mac);
    if (links_[i].index == 0)
      return failure{"it has no link with the hardware address ", text_of(source_.links[i].mac)};
  }
  if (const auto wrong = script_.start(renew_sh); !wrong.empty()) return wrong;
  call(__NR_sync);  // for copies that boot. Not later: a file system may be a program
  return programs.hold(agent);
}

failure clone_tool::renew(const order& copy) {
  if (copy.link_count != source_.link_count)
    return failure{"it has ", long{copy.link_count}, " links, its source ",
                   long{source_.link_count}};
  if (const auto wrong = reseed(copy); !wrong.empty()) return wrong;
  if (const auto wrong = set_clock(copy.unix_ms); !wrong.empty()) return wrong;
  constexpr std::size_t fixed = 4;
  const auto former_name = read_file(text{"/proc/sys/kernel/hostname"});
  auto former = former_name.view();
  std::array<text, fixed + links_max> lines{
      text{copy.hostname.data()}, text{take_until(former, '\n')}, text{copy.machine_id.data()},
      text{copy.instance_id.data()}};
  const std::string_view name{copy.hostname.data()};
  if (const long result = call(__NR_sethostname, name.data(), name.size()); result < 0)
    return unless(result, "set its host name");
  for (std::size_t i = 0; i < copy.link_count; ++i) {
    const auto changed = change_link(links_[i].index, source_.links[i], copy.links[i]);
    if (!changed.wrong.empty()) return failure{links_[i].name, ": ", changed.wrong};
    lines[fixed + i] = text{links_[i].name,
                            " ",
                            long{links_[i].index},
                            " ",
                            text_of(source_.links[i].mac),
                            " ",
                            text_of(copy.links[i].mac),
                            changed.has_address ? " set" : " ask"};
  }
  return script_.run({lines.data(), fixed + copy.link_count});
}

void clone_tool::wait(const file& orders, const file& answer) {
  while (true) {
    pollfd next{static_cast<int>(orders.fd()), POLLIN, 0};
    const long ready = call(__NR_poll, &next, 1, source_.hold_ms);
    if (ready == 0 && is_source()) return;
    order told;
    if (ready <= 0 || call(__NR_read, orders.fd(), &told, sizeof told) <= 0) continue;
    if (told.what == verb::release && is_source()) {
      // A restored snapshot would draw again what was drawn after it was taken.
      if (told.its_version == version && told.unix_ms != 0) (void)reseed(told);
      return;
    }
    is_copy_ = true;
    const auto wrong = told.its_version != version ? failure{"another release has saved its memory"}
                       : told.what == verb::renew  ? renew(told)
                                                   : failure{"it is a copy"};
    if (wrong.empty()) return;
    answer.write(wrong.view());
  }
}

/// A keeper whose release was lost may still be there, and is asked to go.
bool take_over(const file& lock) {
  constexpr int alone_at_once = 2 | 4;
  for (int tries = 0; tries < 200; ++tries) {
    if (call(__NR_flock, lock.fd(), alone_at_once) == 0) return true;
    const order release;
    if (tries == 0)
      file{orders_path, O_WRONLY | O_NONBLOCK}.write(
          {reinterpret_cast<const char*>(&release), sizeof release});
    sleep_ms(50);
  }
  return false;
}

/// The agent takes the command for ended once nobody has its output open.
void report(std::string_view what) {
  file{1}.write(what);
  call(__NR_close, 0);
  call(__NR_close, 2);
  for (int fd = 0; fd < 3; ++fd) call(__NR_open, "/dev/null", O_RDWR);
}

void keep(const order& source, const char* renew_sh, long agent) {
  const file lock{directory, O_RDONLY | O_DIRECTORY};
  if (!take_over(lock)) return report("they are held for something else");
  constexpr int named_pipe = 0010600;
  call(__NR_mknod, orders_path, named_pipe, 0);
  const file orders{orders_path, O_RDWR | O_NONBLOCK};
  const file answer{answer_path, O_RDWR | O_CREAT | O_TRUNC};
  keeper self{source};
  auto wrong = unless(orders.fd() < 0 ? orders.fd() : answer.fd(), "make its files in /dev");
  if (wrong.empty()) wrong = self.hold(agent, renew_sh);
  report(wrong.empty() ? done : wrong.view());
  if (wrong.empty()) self.wait(orders, answer);
  for (const char* path : {orders_path, answer_path, output_path}) call(__NR_unlink, path);
  programs.let_go();
  answer.write(done);
}

bool parse(std::string_view hex, order& into) {
  if (hex.size() != 2 * sizeof into) return false;
  const auto digit = [](char c) { return c <= '9' ? c - '0' : c - 'a' + 10; };
  auto* bytes = reinterpret_cast<unsigned char*>(&into);
  for (std::size_t i = 0; i < sizeof into; ++i)
    bytes[i] = static_cast<unsigned char>(16 * digit(hex[2 * i]) + digit(hex[2 * i + 1]));
  return into.what == verb::hold && into.link_count <= links_max;
}

int begin(long argc, const char* const* argv) {
  order source;
  if (argc != 3 || !parse(argv[1], source)) return 2;
  call(__NR_unlink, argv[0]);
  const long agent = call(__NR_getppid);
  const long first = call(__NR_getpid);
  if (const long child = call(__NR_fork); child != 0) return child < 0 ? 1 : 0;
  // Nothing must end it while it holds the others: not who ends the command, nor a closed pipe.
  survive_broken_pipes();
  call(__NR_setsid);
  write_file(text{"/proc/self/oom_score_adj"}, "-1000");
  while (call(__NR_getppid) == first) sleep_ms(1);  // which would be held, too
  keep(source, argv[2], agent);
  return 0;
}

}  // namespace
}  // namespace blixard::clone_tool

/// `stack`: as the kernel has made it, with the number of arguments and those.
extern "C" [[gnu::used]] void keeper_main(const long* stack) {
  using namespace blixard::clone_tool;
  call(__NR_exit, begin(stack[0], reinterpret_cast<const char* const*>(stack + 1)));
}

asm(".text\n.globl _start\n_start: mov %rsp, %rdi\ncall keeper_main");
