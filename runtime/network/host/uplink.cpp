#include "runtime/network/host/uplink.hpp"

#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>

#include "runtime/base/os/process.hpp"
#include "runtime/guard/shared/qmp.hpp"
#include "runtime/network/plan/tools.hpp"

namespace blixard::network {
namespace {

using nlohmann::json;
using namespace std::chrono_literals;
using steady = std::chrono::steady_clock;

constexpr const char* program_name = "slirp4netns";
constexpr const char* uplink_record_name = "network-uplink";
constexpr const char* socket_name = "network.sock";
constexpr const char* inner_address = "10.0.2.100";  // the default of slirp4netns
constexpr const char* localhost = "127.0.0.1";
constexpr int api_timeout_seconds = 10;
constexpr auto restart_delay_max = 60s;

}  // namespace

tl::expected<void, error> uplink::open(const persistent_process& space) {
  namespace_holder_ = space;
  process_ = persistent_process::find(directory_ + "/" + uplink_record_name);
  if (process_.is_running()) return {};
  return start(false);
}

tl::expected<void, error> uplink::restart_process() {
  // Reap the old process if it was our child.
  if (process_.pid > 0) ::waitpid(process_.pid, nullptr, WNOHANG);
  return start(true);
}

tl::expected<void, error> uplink::start(bool in_user_namespace) {
  const auto program = find_tool(program_name);
  if (program.empty())
    return unsupported("slirp4netns is not installed (apt-get install slirp4netns)");
  ::unlink((directory_ + "/" + socket_name).c_str());
  constexpr int ready_fd = 3;
  const auto there = "/proc/" + std::to_string(namespace_holder_.pid) + "/ns/";
  std::vector<std::string> argv{program,
                                "--configure",
                                "--mtu=1500",
                                "--disable-host-loopback",
                                "--ready-fd=" + std::to_string(ready_fd),
                                std::string{"--api-socket="} + socket_name,
                                "--netns-type=path"};
  if (!in_user_namespace) argv.push_back("--userns-path=" + there + "user");
  argv.insert(argv.end(), {there + "net", "tap0"});
  process_ = persistent_process::begin(
      argv, directory_, [](int ready) { return ::dup2(ready, ready_fd) == ready_fd; });
  if (process_.pid == 0) return unsupported("slirp4netns failed to start on this host");
  process_.keep(directory_ + "/" + uplink_record_name);
  return {};
}

unique_fd uplink::process() const { return open_process(process_.pid, process_.start); }

void uplink::end() {
  process_ = persistent_process::find(directory_ + "/" + uplink_record_name);
  process_.end();
  ::unlink((directory_ + "/" + uplink_record_name).c_str());
}

// ---------------------------------------------------------------- port forwards

/// Sends one request to the API socket of slirp4netns and returns the response.
std::string uplink::call_api(const std::string& request) const {
  const auto to = vm::connect_unix(directory_, socket_name);
  if (!to) return {};
  ::fcntl(to->get(), F_SETFL, 0);  // blocking mode, with the timeout below
  const timeval timeout{api_timeout_seconds, 0};
  ::setsockopt(to->get(), SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  (void)!::write(to->get(), request.data(), request.size());
  ::shutdown(to->get(), SHUT_WR);
  std::string out;
  std::array<char, 4096> block{};
  for (ssize_t n = 0; (n = ::read(to->get(), block.data(), block.size())) > 0;)
    out.append(block.data(), static_cast<std::size_t>(n));
  return out;
}

std::map<port_forward, std::uint64_t> uplink::forwards() const {
  std::map<port_forward, std::uint64_t> out;
  const auto there = json::parse(call_api(R"({"execute": "list_hostfwd"})"), nullptr, false);
  if (!there.is_object()) return out;
  for (const auto& entry : there.value("entries", json::array()))
    out[{{entry.value("host_port", std::uint16_t{0}), entry.value("proto", "") == "udp"},
         entry.value("host_addr", "") == localhost}] = entry.value("id", std::uint64_t{0});
  return out;
}

bool uplink::add(const port_forward& forward) const {
  const json request{{"execute", "add_hostfwd"},
                     {"arguments",
                      {{"proto", forward.port.udp ? "udp" : "tcp"},
                       {"host_addr", forward.only_localhost ? localhost : "0.0.0.0"},
                       {"host_port", forward.port.number},
                       {"guest_addr", inner_address},
                       {"guest_port", forward.port.number}}}};
  return call_api(request.dump()).find("\"return\"") != std::string::npos;
}

bool uplink::add_forwards(const port_forward& one) const {
  return forwards().contains(one) || add(one);
}

void uplink::remove_forwards_except(const std::set<port_forward>& wanted) const {
  for (const auto& [forward, id] : forwards())
    if (!wanted.contains(forward))
      (void)call_api(json{{"execute", "remove_hostfwd"}, {"arguments", {{"id", id}}}}.dump());
}

std::string uplink::add_forwards(const std::set<port_forward>& wanted) const {
  const auto there = forwards();
  std::string errors;
  for (const auto& forward : wanted)
    if (!there.contains(forward) && !add(forward))
      errors += (errors.empty() ? "port " : ", port ") + std::to_string(forward.port.number) +
                " of this host cannot be opened";
  return errors;
}

// ---------------------------------------------------------------- restarts

std::chrono::seconds next_restart_delay(std::chrono::seconds before, std::chrono::seconds lived) {
  if (lived >= restart_delay_max) return 0s;
  return std::clamp<std::chrono::seconds>(before * 2, 1s, restart_delay_max);
}

uplink_watch::uplink_watch(uplink& watched, problem_handler t)
    : uplink_(watched), on_problem_(std::move(t)) {
  worker_.start_or_retry([this] { run(); });
}

bool uplink_watch::wait_for(const unique_fd& process) {
  std::array<pollfd, 2> fds{{{worker_.wake_fd(), POLLIN, 0}, {process.get(), POLLIN, 0}}};
  const thread_watch::idle waiting;
  while (::poll(fds.data(), fds.size(), -1) < 0 && errno == EINTR) {
  }
  return fds[0].revents == 0;
}

void uplink_watch::run() {
  auto pause = 0s;
  for (;;) {
    const auto begin = steady::now();
    if (const auto process = uplink_.process(); process && !wait_for(process)) return;
    pause = next_restart_delay(
        pause, std::chrono::duration_cast<std::chrono::seconds>(steady::now() - begin));
    std::string why = "slirp4netns has exited";
    for (;;) {
      // Keep the text constant, because every change to it is replicated to all nodes.
      on_problem_(why +
                  ", so VMs of this node can reach only each other; the node is restarting it");
      if (!worker_.sleep(pause)) return;
      const auto done = uplink_.restart_process();
      if (done) break;
      why = done.error().message;
      pause = next_restart_delay(pause, 0s);
    }
    on_problem_({});
  }
}

}  // namespace blixard::network
