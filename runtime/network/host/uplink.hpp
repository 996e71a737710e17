// The way between a network namespace of the node's own and the host: slirp4netns, and the ports of
// the host that lead there. It outlives the daemon, which starts it again when it has ended.
#pragma once

#include <chrono>
#include <compare>
#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <thread>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/network/host/persistent_process.hpp"
#include "runtime/network/plan/desired_state.hpp"

namespace blixard::network {

/// A port of the host that leads into the namespace.
struct way_in {
  host_port port;
  bool only_localhost = false;
  friend auto operator<=>(const way_in&, const way_in&) = default;
};

class uplink {
 public:
  /// In the namespace, for names of the outside.
  static constexpr const char* name_server = "10.0.2.3";

  /// `folder`: where its socket is, and what a later life finds it by.
  explicit uplink(std::string directory) : directory_(std::move(directory)) {}

  /// That of a former life, else a new one. `space`: a process that is in the namespace.
  [[nodiscard]] tl::expected<void, error> open(const persistent_process& space);
  /// Another one, by a thread on the host's network; the process owns the namespace by now.
  [[nodiscard]] tl::expected<void, error> open_again();
  /// Ready to be read from once it has ended; none: it has.
  [[nodiscard]] unique_fd process() const;
  void end();

  /// Ends all other ways.
  void keep_only(const std::set<way_in>& wanted) const;
  /// These besides those that there are. The answer is what failed; empty: nothing.
  [[nodiscard]] std::string let_in(const std::set<way_in>& wanted) const;
  /// This one besides those that there are. False: the port cannot be had.
  [[nodiscard]] bool let_in(const way_in& one) const;
  /// Those that there are, and how slirp4netns calls them.
  [[nodiscard]] std::map<way_in, std::uint64_t> ways() const;

 private:
  [[nodiscard]] tl::expected<void, error> start(bool owns_space);
  [[nodiscard]] std::string ask(const std::string& request) const;
  [[nodiscard]] bool add(const way_in& way) const;

  std::string directory_;
  persistent_process space_, process_;
};

/// How long to wait before it is started again that ended after so long; `before`: the last time.
[[nodiscard]] std::chrono::seconds next_pause(std::chrono::seconds before,
                                              std::chrono::seconds lived);

/// Starts it again, for as long as this lives.
class uplink_watch {
 public:
  /// Trouble, for a person; empty: it is there again, and no ways lead in. Another thread.
  using told = std::function<void(const std::string& problem)>;

  /// By a thread on the host's network.
  uplink_watch(uplink& of, told t);
  ~uplink_watch();
  uplink_watch(const uplink_watch&) = delete;
  uplink_watch& operator=(const uplink_watch&) = delete;

 private:
  void run();
  /// False: this is to end.
  [[nodiscard]] bool wait_for(const unique_fd& process, int timeout_ms) const;

  uplink& of_;
  const told told_;
  const unique_fd stop_;
  std::thread thread_;
};

}  // namespace blixard::network
