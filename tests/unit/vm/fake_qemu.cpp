#include "tests/unit/vm/fake_qemu.hpp"

#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <nlohmann/json.hpp>
#include <string>

#include "messages/unique_fd.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm::test {
namespace {

using nlohmann::json;

class fake_qemu {
 public:
  fake_qemu(std::string name, std::string uuid) : name_(std::move(name)), uuid_(std::move(uuid)) {}

  int run() {
    const int listener = first_passed_fd;
    for (;;) {
      pollfd fds[]{
          {listener, POLLIN, 0}, {client_.fd.get(), POLLIN, 0}, {guard_.fd.get(), POLLIN, 0}};
      const int n = ::poll(fds, 3, is_restless() ? 2 : -1);
      if (n == 0) toggle_suspend();
      if (fds[0].revents != 0) accept_client(unique_fd{::accept(listener, nullptr, nullptr)});
      if (fds[1].revents != 0 && !read(client_)) client_.fd.reset();
      if (fds[2].revents != 0 && !read(guard_)) guard_.fd.reset();
    }
  }

 private:
  struct monitor {
    unique_fd fd;
    std::string input;  // an incomplete line
  };
  [[nodiscard]] bool is_restless() const { return name_ == "restless" && status_queried_; }
  void accept_client(unique_fd client) {
    client_ = {std::move(client), {}};
    send_json(client_, {{"QMP", json::object()}});
  }
  static void send_json(const monitor& to, const json& j) {
    const std::string line = j.dump() + "\n";
    if (to.fd) ::send(to.fd.get(), line.data(), line.size(), MSG_NOSIGNAL);
  }
  void event(const char* what, const json& data = json::object()) {
    for (const auto* to : {&client_, &guard_}) send_json(*to, {{"event", what}, {"data", data}});
  }
  bool read(monitor& from) {
    std::array<char, 4096> block{};
    const ssize_t n = ::recv(from.fd.get(), block.data(), block.size(), 0);
    if (n <= 0) return false;
    from.input.append(block.data(), static_cast<std::size_t>(n));
    for (auto end = from.input.find('\n'); end != std::string::npos; end = from.input.find('\n')) {
      const auto command = json::parse(from.input.substr(0, end), nullptr, false);
      from.input.erase(0, end + 1);
      execute(from, command.value("execute", ""), command.value("id", 0ULL));
    }
    return true;
  }
  void execute(const monitor& from, const std::string& command, std::uint64_t id) {
    json result = json::object();
    if (command == "query-uuid") result["UUID"] = uuid_;
    if (command == "query-status") result["status"] = status_;
    if (command == "query-block")
      result = json::array({{{"io-status", status_ == "io-error" ? "nospace" : "ok"}}});
    const bool asleep = name_ == "asleep" && status_ == "suspended";
    if (command == "stop" && !asleep) status_ = "paused";
    if (command == "cont" && !asleep) status_ = "running";
    send_json(from, {{"return", std::move(result)}, {"id", id}});
    if (asleep && command == "system_wakeup") wake_up();
    if (asleep) return;
    if (command == "system_powerdown") power_down();
    const bool first = command == "query-status" && !std::exchange(status_queried_, true);
    if (command == "cont") event("RESUME");
    if (first || command == "cont") misbehave();
  }
  /// Enters the state that the VM's name selects. Called after the first "query-status" and after
  /// each "cont".
  void misbehave() {
    const bool full = name_ == "full" && ::access("space", F_OK) != 0;
    if (full)
      event("BLOCK_IO_ERROR", {{"operation", "write"},
                               {"action", "stop"},
                               {"nospace", true},
                               {"reason", "No space left on device"}});
    if (name_ == "asleep" && ::access("woken", F_OK) != 0) toggle_suspend();
    if (!full && name_ != "internal-error" && name_ != "guest-panicked") return;
    status_ = full ? "io-error" : name_;
    event("STOP");
  }
  /// Switches the guest between running and suspended.
  void toggle_suspend() {
    status_ = status_ == "running" ? "suspended" : "running";
    event(status_ == "running" ? "WAKEUP" : "SUSPEND");
  }
  void wake_up() {
    const std::ofstream woken{"woken"};
    toggle_suspend();
  }
  /// Handles the power button. A guest that is still booting ignores the first press.
  void power_down() {
    if (name_ == "booting" && presses_++ == 0) return;
    event("SHUTDOWN", {{"guest", true}, {"reason", "guest-shutdown"}});
    std::exit(0);
  }

  std::string name_;
  std::string uuid_;
  std::string status_ = "running";
  monitor client_;
  monitor guard_{unique_fd{guard_monitor_fd}, {}};
  bool status_queried_ = false;
  int presses_ = 0;
};

}  // namespace

int fake_qemu_main(int argc, char** argv) {
  if (std::strcmp(argv[1], "--version") == 0) {
    std::puts("QEMU emulator version 7.2.0 (fake)");
    return 0;
  }
  if (std::strcmp(argv[1], "-M") == 0) return 1;  // lists no machine types
  std::string name;
  std::string uuid;
  for (int i = 1; i + 1 < argc; ++i) {
    if (std::strcmp(argv[i], "-name") == 0) name = argv[i + 1] + std::strlen("guest=");
    if (std::strcmp(argv[i], "-uuid") == 0) uuid = argv[i + 1];
  }
  return fake_qemu{name, uuid}.run();
}

}  // namespace blixard::vm::test
