#include "runtime/cli/shell/viewer.hpp"

#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <chrono>
#include <cstdlib>
#include <future>
#include <list>
#include <string>
#include <utility>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/commands/vm/screen.hpp"
#include "runtime/cli/shell/driver.hpp"
#include "runtime/cli/shell/screen_link.hpp"

namespace blixard::shell {
namespace {

constexpr std::size_t connections_max = 8;
constexpr std::uint64_t viewer_poll_ms = 200;

/// A listening socket that only this user can reach. The destructor removes it.
class private_socket {
 public:
  private_socket() = default;
  ~private_socket() {
    if (directory_.empty()) return;
    ::unlink(path().c_str());
    ::rmdir(directory_.c_str());
  }
  private_socket(const private_socket&) = delete;
  private_socket& operator=(const private_socket&) = delete;

  /// Uses /tmp instead of $TMPDIR, because a socket path has at most 107 bytes.
  [[nodiscard]] tl::expected<void, error> listen() {
    std::string pattern = "/tmp/blixard-screen-XXXXXX";
    if (::mkdtemp(pattern.data()) == nullptr)
      return tl::unexpected(system_error("cannot create a directory in /tmp"));
    directory_ = pattern;
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    path().copy(address.sun_path, sizeof address.sun_path - 1);
    fd_ = unique_fd{::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0)};
    if (!fd_ || ::bind(fd_.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) != 0 ||
        ::listen(fd_.get(), connections_max) != 0)
      return tl::unexpected(system_error("cannot listen on " + path()));
    return {};
  }
  [[nodiscard]] std::string path() const { return directory_ + "/vnc"; }
  [[nodiscard]] int fd() const noexcept { return fd_.get(); }

 private:
  std::string directory_;
  unique_fd fd_;
};

/// One connection from a viewer, with its own screen_link.
class viewer_connection {
 public:
  viewer_connection(client::port& p, const pb::ScreenCall& vm, unique_fd socket)
      : socket_(std::move(socket)), link_(p, vm) {}

  /// Transfers the available data in both directions. Returns false when the link has ended, or
  /// when the viewer has disconnected and its last input has been delivered.
  [[nodiscard]] bool turn(std::uint64_t now_ms) {
    unsent_ += link_.take_output();
    forward_output();
    forward_input();
    link_.proceed(now_ms, unsent_.empty());
    return !link_.end() && (socket_ || link_.has_input());
  }
  [[nodiscard]] pollfd awaited() const {
    const int events = (link_.accepts_input() ? POLLIN : 0) | (unsent_.empty() ? 0 : POLLOUT);
    return {events == 0 ? -1 : socket_.get(), static_cast<short>(events), 0};
  }
  [[nodiscard]] const screen_link& link() const noexcept { return link_; }

 private:
  [[nodiscard]] static bool is_socket_error(ssize_t n) {
    return n < 0 && errno != EAGAIN && errno != EINTR;
  }
  /// A write error only discards the output. forward_input() detects the disconnect after it has
  /// read the viewer's remaining input.
  void forward_output() {
    if (unsent_.empty()) return;
    const auto n = ::send(socket_.get(), unsent_.data(), unsent_.size(), MSG_NOSIGNAL);
    if (is_socket_error(n)) unsent_.clear();
    if (n > 0) unsent_.erase(0, static_cast<std::size_t>(n));
  }
  void forward_input() {
    if (!socket_ || !link_.accepts_input()) return;
    std::array<char, 4096> bytes{};
    const auto n = ::recv(socket_.get(), bytes.data(), bytes.size(), 0);
    if (n == 0 || is_socket_error(n)) socket_.reset();
    if (n > 0) link_.add_input({bytes.data(), static_cast<std::size_t>(n)});
  }

  unique_fd socket_;  // empty once the viewer has disconnected
  screen_link link_;
  std::string unsent_;
};

/// Returns the viewer program, which takes a socket path as its argument. Returns an empty string
/// if there is no viewer or no desktop.
std::string viewer_program() {
  if (auto chosen = path_variable("BLIXARD_VIEWER"); !chosen.empty()) return chosen;
  if (path_variable("DISPLAY").empty()) return {};
  const auto tigervnc = find_program("xtigervncviewer");
  return tigervnc.empty() ? find_program("vncviewer") : tigervnc;
}

class viewer_session {
 public:
  viewer_session(client::port& p, pb::ScreenCall vm, int stop_fd, std::FILE* err)
      : port_(p), vm_(std::move(vm)), stop_fd_(stop_fd), err_(err) {}

  [[nodiscard]] tl::expected<void, error> run() {
    if (auto ok = check_screen_available().and_then([this] { return socket_.listen(); }); !ok)
      return ok;
    const auto program = viewer_program();
    if (program.empty()) {
      print_note(
          "cannot start a VNC viewer (it needs a desktop and a viewer such as tigervnc-viewer)");
      print_note("the screen of " + vm_.name() + " is available at " + socket_.path() +
                 " until Ctrl-C");
    } else {
      viewer_ = worker_.ask([this, program]() -> tl::expected<program_result, error> {
        program_options how;
        how.limit = {};
        how.should_continue = [this] { return !is_stopped_; };
        return run_program({program, socket_.path()}, how);
      });
    }
    while (!is_stopped_ && !(has_viewer_ended() && connections_.empty())) turn();
    for (const auto& connection : connections_)
      (void)ask_once(port_, connection.link().close_request());
    if (!viewer_.valid()) return {};
    const auto end = viewer_.get();
    if (!end) return tl::unexpected(end.error());
    if (is_stopped_ || end->exit_code == 0) return {};
    return tl::unexpected(make_error(errc::invalid_state, program + " failed: " + end->reason(),
                                     "set BLIXARD_VIEWER to another viewer, or use the web UI"));
  }

 private:
  void print_note(const std::string& what) const {
    std::fputs((for_terminal("note: " + what) + "\n").c_str(), err_);
    std::fflush(err_);
  }

  /// Opens and closes the screen once, because a VNC viewer could not show why the connection was
  /// refused.
  [[nodiscard]] tl::expected<void, error> check_screen_available() {
    screen_link link{port_, vm_};
    while (!link.was_opened() && !is_stopped_) {
      link.proceed(system_clock().mono_ms, true);
      if (link.end()) return tl::unexpected(*link.end());
      wait({}, viewer_poll_ms);
    }
    (void)ask_once(port_, link.close_request());
    return {};
  }

  [[nodiscard]] bool has_viewer_ended() const {
    return viewer_.valid() &&
           viewer_.wait_for(std::chrono::seconds{0}) == std::future_status::ready;
  }

  void turn() {
    if (unique_fd next{::accept4(socket_.fd(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK)};
        next && connections_.size() < connections_max)
      connections_.emplace_back(port_, vm_, std::move(next));
    const auto now_ms = system_clock().mono_ms;
    std::vector<pollfd> awaited{{socket_.fd(), POLLIN, 0}};
    auto wait_ms = viewer_poll_ms;
    for (auto connection = connections_.begin(); connection != connections_.end();) {
      if (connection->turn(now_ms)) {
        awaited.push_back(connection->awaited());
        wait_ms = std::min(wait_ms, connection->link().due_ms(now_ms) - now_ms);
        ++connection;
        continue;
      }
      if (const auto& why = connection->link().end()) print_note(why->message);
      const auto last = connection->link().close_request();
      connection = connections_.erase(connection);
      (void)ask_once(port_, last);
      wait_ms = 0;  // replies for other connections may have arrived
    }
    wait(std::move(awaited), wait_ms);
  }

  void wait(std::vector<pollfd> awaited, std::uint64_t at_most_ms) {
    awaited.push_back({port_.wait_fd(), POLLIN, 0});
    awaited.push_back({stop_fd_, POLLIN, 0});
    const int most = static_cast<int>(at_most_ms);
    const int port_wait_ms = port_.wait_ms();
    ::poll(awaited.data(), awaited.size(), port_wait_ms < 0 ? most : std::min(port_wait_ms, most));
    if (awaited.back().revents != 0) is_stopped_ = true;
    port_.process();
  }

  client::port& port_;
  const pb::ScreenCall vm_;
  const int stop_fd_;
  std::FILE* const err_;
  private_socket socket_;
  std::list<viewer_connection> connections_;
  // written by this thread, read by the thread that waits for the viewer
  std::atomic<bool> is_stopped_{false};
  std::future<tl::expected<program_result, error>> viewer_;  // invalid if no viewer was started
  worker worker_{"blixard-viewer"};
};

}  // namespace

bool wants_viewer(const cli::invocation& inv) {
  return cli::is_vm_screen(*inv.spec) && inv.has("--open");
}

cli::command_result run_viewer(client::port& p, const cli::invocation& inv, int stop_fd,
                               std::FILE* err) {
  const auto end = cli::screen_call_of(inv).and_then([&](const pb::ScreenCall& vm) {
    return viewer_session{p, vm, stop_fd, err}.run();
  });
  return end ? cli::result_of_text({}) : cli::result_of(end.error());
}

}  // namespace blixard::shell
