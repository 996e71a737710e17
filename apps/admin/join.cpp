// `blixard join TOKEN` adds this host to the cluster that issued the join token.
//
//   1. ask whether the token is valid, and for which cluster; nothing has changed yet
//   2. save a new key in DIR/join.key, listen, and request a certificate; this uses up the token
//   3. write DIR/tls and node.toml, delete join.key, and start the node, which joins as usual
//
// The same token with the same key yields the same node id, so the command can be interrupted at
// any point and run again. No data is deleted: a log that the new node cannot use is moved to
// DIR/former-N.
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdio>
#include <thread>
#include <utility>

#include "apps/admin/setup.hpp"
#include "apps/cli/commands.hpp"
#include "apps/node/cluster_files.hpp"
#include "apps/node/node_disk.hpp"
#include "messages/generation.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/net/io/socket.hpp"
#include "runtime/net/tls/tls_directory.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::apps {
namespace {

using namespace std::chrono_literals;
using steady = std::chrono::steady_clock;

constexpr const char* join_usage =
    "usage: blixard join TOKEN [--witness] [--address HOST[:PORT]] [FLAG...]\n"
    "\n"
    "Adds this host to a cluster and starts the service. `blixard init` and `blixard node invite`\n"
    "print join tokens. If TOKEN is omitted or is -, it is read from standard input.\n"
    "\n"
    "  --witness                  join as a voter that has no data and runs no VMs\n"
    "  --rejoin                   set this host's log aside even if it looks usable\n";

constexpr auto answer_timeout = 15s;  // the cluster may be electing a leader
constexpr auto ready_timeout = 60s;
constexpr std::size_t token_max_bytes = 4096;

tl::unexpected<error> state_error(std::string why, std::string hint) {
  return tl::unexpected(make_error(errc::invalid_state, std::move(why), std::move(hint)));
}

or_error<net::token> read_join_token(const strings& words) {
  std::string text;
  for (const auto& part : words) text += part;  // a terminal may have wrapped the line
  if (text.empty() || text == "-") {
    const bool is_typed = ::isatty(STDIN_FILENO) == 1;
    if (is_typed) std::fputs("join token: ", stderr);
    text.clear();
    for (int c = 0; text.size() < token_max_bytes && (c = std::getchar()) != EOF;) {
      if (is_typed && c == '\n') break;
      text += static_cast<char>(c);
    }
  }
  // The user may have pasted the whole command that `node invite` prints.
  if (const auto at = text.find("blx1"); at != std::string::npos) text.erase(0, at);
  auto token = net::token::parse(text);
  if (!token || (token->is == net::token::kind::invitation && !token->addresses.empty()))
    return token;
  return tl::unexpected(make_error(
      errc::invalid_argument, "this is an access token, not a join token",
      "use it with `blixard login`; an admin can create a join token with `node invite`"));
}

bool is_transient(errc code) {
  constexpr std::array transient{errc::unavailable, errc::no_leader,       errc::not_leader,
                                 errc::overloaded,  errc::leadership_lost, errc::connection_lost,
                                 errc::timeout};
  return std::ranges::find(transient, code) != transient.end();
}

/// Asks the members in turn until one returns a success or a permanent error.
or_error<pb::Answer> ask_members(client::options options, frame_kind kind, pb::Query q) {
  const auto until = steady::now() + answer_timeout;
  for (;;) {
    if (q.has_host_certificate()) q.mutable_host_certificate()->set_now_ms(unix_time_ms());
    auto got = ask_once(options, kind, q);
    if (got || !is_transient(got.error().code) || steady::now() > until) return got;
    std::rotate(options.addresses.begin(), options.addresses.begin() + 1, options.addresses.end());
    std::this_thread::sleep_for(200ms);
  }
}

or_error<void> move_log_aside(const std::string& dir) {
  return set_cluster_files_aside(dir, with_keys::yes).map([](const std::string& to) {
    std::printf("moved the log of this host's previous node to %s\n", to.c_str());
  });
}

class new_host {
 public:
  new_host(host_setup host, net::token token, std::optional<storage::identity> data, bool rejoins)
      : host_(std::move(host)),
        token_(std::move(token)),
        directory_(host_.data_dir),
        data_owner_(data),
        rejoins_(rejoins) {}

  or_error<void> run();

 private:
  [[nodiscard]] or_error<pb::HostAdmission> request_admission(bool only_checks) const;
  [[nodiscard]] or_error<void> choose_settings();
  [[nodiscard]] bool has_joined() const;
  [[nodiscard]] or_error<void> check_token();
  [[nodiscard]] or_error<void> check_data(cluster_id token_cluster);
  [[nodiscard]] or_error<void> redeem_token();
  [[nodiscard]] or_error<void> check_is_member();
  [[nodiscard]] or_error<void> install();
  [[nodiscard]] or_error<void> start();
  [[nodiscard]] or_error<void> wait_and_report() const;

  host_setup host_;
  const net::token token_;
  const net::tls_directory directory_;
  const std::optional<storage::identity> data_owner_;
  const bool rejoins_;
  const std::string key_path_ = host_.data_dir + "/join.key";
  node_config config_;
  std::string key_;
  bool keeps_id_ = false;   // the data is of this cluster, or of the one that it was recovered from
  bool keeps_log_ = false;  // the existing log belongs to the cluster being joined
  pb::HostAdmission admission_;
};

or_error<pb::HostAdmission> new_host::request_admission(bool only_checks) const {
  pb::Query q;
  auto& wanted = *q.mutable_host_certificate();
  wanted.set_public_key(net::public_key_der(key_).value_or(""));
  wanted.set_only_checks(only_checks);
  if (!only_checks) wanted.set_address(to_string(address_of(config_)));
  if (keeps_id_) wanted.set_data_of(data_owner_->node.value());
  return ask_members({.addresses = token_.addresses,
                      .tls = net::tls_credentials::trusting(token_.authority),
                      .token = token_.secret},
                     frame_kind::local, std::move(q))
      .map([](const pb::Answer& a) { return a.admission(); });
}

/// Validates the settings, so that errors are reported before the token is used up.
or_error<void> new_host::choose_settings() {
  host_.settings.erase("bootstrap");
  if (!data_owner_) host_.name_after_host();
  if (!host_.settings.get("id")) host_.settings.set("id", {"1"});  // until the cluster assigns one
  return host_.choose_address(token_.addresses.front())
      .and_then([&] { return host_.config(); })
      .map([&](node_config config) { config_ = std::move(config); });
}

bool new_host::has_joined() const {
  const auto trusted = net::authorities_in(directory_.trusted());
  return std::ranges::find(trusted, token_.authority) != trusted.end() && host_.running() != 0 &&
         ::access(key_path_.c_str(), F_OK) != 0 &&
         net::tls_credentials::load(directory_.files(), config_.id);
}

/// Validates the token and chooses the key: the one from an earlier run with this token, or else a
/// new one.
or_error<void> new_host::check_token() {
  or_error<pb::HostAdmission> got;
  for (const auto& path : {key_path_, directory_.files().key}) {
    key_ = read_file(path).value_or("");
    if (!net::public_key_der(key_)) continue;
    got = request_admission(true);
    if (got ? got->node() != 0 : got.error().code != errc::conflict) break;
  }
  if (got && got->node() == 0) {
    key_ = net::new_key();
    got = request_admission(true);
  }
  if (!got) return tl::unexpected(got.error());
  return check_data(cluster_id{got->cluster_id()});
}

or_error<void> new_host::check_data(cluster_id token_cluster) {
  if (!data_owner_ || !data_owner_->cluster) return {};
  keeps_log_ = data_owner_->cluster == token_cluster;
  keeps_id_ = keeps_log_ || are_related_clusters(data_owner_->cluster, token_cluster);
  if (keeps_id_) return request_admission(true).map([](const auto&) {});
  if (are_cluster_files_half_moved(host_.data_dir) ||
      is_empty_cluster(host_.data_dir, data_owner_->node))
    return {};
  return state_error(
      host_.data_dir + " holds the data of node " + to_string(data_owner_->node) + " of cluster " +
          hex_digits(data_owner_->cluster.value()) + ", but the join token is for cluster " +
          hex_digits(token_cluster.value()),
      "stop that node and move its data away, or choose another directory with --data-dir. "
      "The join token was not used");
}

or_error<void> new_host::redeem_token() {
  const auto bind = net::address::parse(to_string(config_.bind));
  if (!bind) return tl::unexpected(bind.error());
  const auto port = net::listen_on(*bind);  // a member connects back to this port
  if (!port)
    return state_error(
        port.error().message,
        "choose an address of this host and a free port with --address. The join token "
        "was not used");
  return host_.as_owner([&] { return write_file(key_path_, key_, true); })
      .and_then([&] { return request_admission(false); })
      .map([&](pb::HostAdmission got) { admission_ = std::move(got); });
}

/// Keeps the old log only if the node is still a member. With its old log, a removed node would
/// only be rejected again.
or_error<void> new_host::check_is_member() {
  if (!keeps_log_) return {};
  auto done = host_.as_owner(
      [&] { return directory_.store_join_credentials(key_, admission_.certificate()); });
  if (!done) return done;
  const auto tls = net::tls_credentials::load(directory_.files(), std::nullopt);
  if (!tls) return tl::unexpected(tls.error());
  pb::Query q;
  q.mutable_node_show()->set_id(admission_.node());
  const auto got = ask_members({.addresses = token_.addresses, .tls = *tls}, frame_kind::query, q);
  if (!got) return tl::unexpected(got.error());
  keeps_log_ = std::ranges::any_of(got->nodes().nodes(), [](const pb::Node& n) {
    return !n.removed() && n.state() != pb::NODE_LEFT;
  });
  return {};
}

or_error<void> new_host::install() {
  config_.id = node_id{admission_.node()};
  host_.settings.set("id", {to_string(config_.id)});
  host_.settings.set("join", {admission_.members().begin(), admission_.members().end()});
  const bool is_own_data = data_owner_ && !data_owner_->cluster && data_owner_->node == config_.id;
  const bool must_move_log =
      has_cluster_files(host_.data_dir) &&
      (rejoins_ || (!keeps_log_ && !is_own_data) || are_cluster_files_damaged(host_.data_dir));
  return host_
      .as_owner([&] {
        return (must_move_log ? move_log_aside(host_.data_dir) : or_error<void>{}).and_then([&] {
          return directory_.store_join_credentials(key_, admission_.certificate());
        });
      })
      .and_then([&] { return host_.save(); })
      .map([&] { ::unlink(key_path_.c_str()); });
}

or_error<void> new_host::start() {
  if (admission_.members_size() == 1 && !config_.witness && !keeps_log_)
    std::fputs(
        "warning: with two nodes, all VMs freeze if either fails. Add a third host, or any small "
        "machine with `blixard join TOKEN --witness`\n",
        stderr);
  if (host_.has_service())
    return host_setup::start_service().and_then([&] { return wait_and_report(); });
  std::printf("node %s of cluster %s is set up on %s; %s", to_string(config_.id).c_str(),
              hex_digits(admission_.cluster_id()).c_str(), to_string(address_of(config_)).c_str(),
              host_.how_to_start().c_str());
  return {};
}

or_error<void> new_host::wait_and_report() const {
  const auto tls = net::tls_credentials::load(directory_.files(), std::nullopt);
  if (!tls) return tl::unexpected(tls.error());
  pb::Query q;
  q.mutable_cluster_status();
  const auto is_member = [](const pb::MemberStatus& m) { return m.role() != "none"; };
  const auto is_ready = [&](const auto& m) { return is_member(m) && m.state() == "ready"; };
  const auto is_present = [&](const pb::MemberStatus& m) {
    return m.id() == config_.id.value() &&
           (is_ready(m) || m.state() == "cordoned" || m.state() == "draining");
  };
  const auto id = to_string(config_.id);
  for (const auto until = steady::now() + ready_timeout; steady::now() < until;
       std::this_thread::sleep_for(200ms)) {
    const auto got = ask_once({.addresses = token_.addresses, .tls = *tls}, frame_kind::query, q);
    if (!got || std::ranges::none_of(got->status().members(), is_present)) continue;
    for (const auto& m : got->status().members())
      if (const auto wanted = host_.settings.get("name");
          m.id() == config_.id.value() && wanted && m.name() != *wanted)
        std::printf("another node is named %s, so this one is named %s\n", wanted->c_str(),
                    m.name().c_str());
    std::printf("node %s has joined: %td of %td nodes are ready\n", id.c_str(),
                std::ranges::count_if(got->status().members(), is_ready),
                std::ranges::count_if(got->status().members(), is_member));
    if (std::ranges::count_if(got->status().members(), is_member) == 2)
      std::puts(
          "warning: with two hosts, all VMs freeze if either fails: add a third, or any small "
          "machine with `blixard join TOKEN --witness`");
    return {};
  }
  return state_error("node " + id + " is running, but is not ready after a minute; it keeps trying",
                     "`journalctl -u blixard` shows what it is waiting for");
}

or_error<void> new_host::run() {
  if (auto done = choose_settings(); !done) return done;
  if (has_joined()) {
    std::printf("this host is already node %s of that cluster\n", to_string(config_.id).c_str());
    return {};
  }
  if (auto done = check_token().and_then([&] { return host_.prepare(); }); !done) return done;
  const bool was_running = host_.running() != 0;
  if (host_.has_service())  // even if it is between automatic restarts
    if (auto done = host_setup::service("stop"); !done) return done;
  if (const auto pid = host_.running(); pid != 0)
    return state_error(
        "a node is running on " + host_.data_dir + " as process " + std::to_string(pid),
        "stop it, and run this command again. The join token was not used");
  if (auto done = redeem_token(); !done) {
    if (was_running && host_.has_service()) (void)host_setup::service("start");
    return done;
  }
  return check_is_member().and_then([&] { return install(); }).and_then([&] { return start(); });
}

}  // namespace

int run_join(const strings& all) {
  if (shows_help(all, join_usage)) return 0;
  auto args = all;
  const bool rejoins = std::erase(args, "--rejoin") != 0;
  auto host = host_setup::of("join", args, {"id", "bind", "bootstrap", "join", "repl"});
  if (!host) return report_error(host.error());
  auto token = read_join_token(host->words);
  if (!token) return report_error(token.error());
  auto owner = host->data_owner();
  if (!owner && are_cluster_files_damaged(host->data_dir)) owner = std::nullopt;
  const auto done = owner.and_then([&](const auto& data) {
    return new_host{std::move(*host), std::move(*token), data, rejoins}.run();
  });
  return done ? 0 : report_error(done.error());
}

}  // namespace blixard::apps
