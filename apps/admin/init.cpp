// `blixard init` sets up this host as the first node of a cluster with its own certificate
// authority (CA).
//
//   1. write the node's key, the CA and the first join token's secret to DIR/tls
//   2. write the settings to node.toml
//   3. start the service
//
// The node later proposes the CA and the join token to its log (actors/host/enrollment.hpp). The
// token can therefore be printed before the node has ever run, and an existing single node without
// TLS keeps all its data.
#include <algorithm>
#include <cstdio>
#include <utility>

#include "apps/admin/setup.hpp"
#include "apps/cli/commands.hpp"
#include "apps/node/node_disk.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/net/io/socket.hpp"
#include "runtime/net/tls/tls_directory.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::apps {
namespace {

constexpr const char* init_usage =
    "usage: blixard init [--address HOST[:PORT]] [FLAG...]\n"
    "\n"
    "Sets up this host as the first node of a TLS cluster, on the address of its default route.\n"
    "Starts the service and prints the command that adds another node. An existing single node\n"
    "keeps its data and its VMs.\n"
    "\n";

class first_host {
 public:
  first_host(host_setup host, std::optional<storage::identity> data)
      : host_(std::move(host)),
        directory_(host_.data_dir),
        data_owner_(data),
        has_cluster_(data && data->cluster) {}

  or_error<void> run();

 private:
  [[nodiscard]] or_error<void> choose_settings();
  [[nodiscard]] or_error<void> check_preconditions() const;
  [[nodiscard]] bool is_only_member() const;
  [[nodiscard]] or_error<void> make_files();
  [[nodiscard]] or_error<void> start(bool has_changed);
  void print_first_steps() const;

  host_setup host_;
  const net::tls_directory directory_;
  const std::optional<storage::identity> data_owner_;
  const bool has_cluster_;
  node_config config_;
  std::string token_;  // empty if this run prints no token
};

or_error<void> first_host::choose_settings() {
  if (!host_.settings.get("id"))
    host_.settings.set("id", {data_owner_ ? to_string(data_owner_->node) : "1"});
  // A node that has never run has no name yet, as after `blixard restore`.
  if (!has_cluster_ || ::access((host_.data_dir + "/lease").c_str(), F_OK) != 0)
    host_.name_after_host();
  if (!has_cluster_) {
    host_.settings.erase("join");
    host_.settings.set("bootstrap", {"true"});
  }
  return host_.choose_address(std::nullopt)
      .and_then([&] { return host_.config(); })
      .map([&](node_config config) { config_ = std::move(config); });
}

bool first_host::is_only_member() const {
  return std::ranges::all_of(load_peers(host_.data_dir),
                             [&](const auto& member) { return member.id == config_.id; });
}

or_error<void> first_host::check_preconditions() const {
  const auto fail = [](std::string why, std::string hint) {
    return tl::unexpected(make_error(errc::invalid_state, std::move(why), std::move(hint)));
  };
  const auto id = to_string(config_.id);
  if (data_owner_ && data_owner_->node != config_.id)
    return fail(host_.data_dir + " holds the data of node " + to_string(data_owner_->node) +
                    ", not of node " + id,
                "run it with --id " + to_string(data_owner_->node));
  if (!is_only_member() && (!host_.has_tls() || !directory_.public_key()))
    return fail(
        "this host is node " + id +
            " of a cluster with other members, but has no key for that cluster",
        "if it has lost its key, run `blixard node invite --id " + id +
            "` on a member and `blixard join TOKEN` here. Otherwise remove the other members "
            "first");
  if (!has_cluster_ && host_.has_tls() && !directory_.signer())
    return fail("this host has joined a cluster, but its node has not run yet",
                "start the node; or delete " + directory_.path() + " to create a new cluster here");
  const auto bind = net::address::parse(to_string(config_.bind));
  if (!bind) return tl::unexpected(bind.error());
  if (host_.running() != 0) return {};
  if (const auto port = net::listen_on(*bind); !port)
    return fail(port.error().message,
                "choose an address of this host and a free port with --address");
  return {};
}

or_error<void> first_host::make_files() {
  if (!is_only_member()) return {};
  // Only the first join token is created here; later ones come from `node invite`.
  const bool is_new = !has_cluster_ || !directory_.signer();
  auto secret = directory_.invitation();
  if (secret.empty() && is_new) secret = net::generate_secret();
  if (auto made = directory_.bootstrap(config_.id); !made || secret.empty()) return made;
  token_ = net::token{.is = net::token::kind::invitation,
                      .authority = net::authorities_in(directory_.trusted()).front(),
                      .secret = secret,
                      .addresses = {address_of(config_)}}
               .text();
  return directory_.store_invitation(secret);
}

or_error<void> first_host::start(bool has_changed) {
  const auto id = to_string(config_.id);
  const auto where = to_string(address_of(config_));
  const bool is_up_to_date = !has_changed && host_.running() != 0;
  if (!is_up_to_date && !host_.has_service()) {
    std::printf("node %s is set up on %s; %s", id.c_str(), where.c_str(),
                host_.how_to_start().c_str());
    return {};
  }
  if (!is_up_to_date) {
    if (auto started = host_setup::start_service(); !started) return started;
    // With `bootstrap` still set, an unmounted data directory would lead to a second cluster.
    host_.settings.erase("bootstrap");
    if (auto saved = host_.save(); !saved) return saved;
  }
  return host_.data_owner().map([&](const auto& now) {
    std::printf("node %s of cluster %s runs on %s\n", id.c_str(),
                hex_digits(now ? now->cluster.value() : 0).c_str(), where.c_str());
  });
}

void first_host::print_first_steps() const {
  if (::access("/dev/kvm", F_OK) != 0)
    std::puts("warning: this host has no /dev/kvm, so its VMs are emulated, and slow");
  auto web_ui = config_.http.address;
  if (web_ui && (web_ui->host == "0.0.0.0" || web_ui->host == "::"))
    web_ui->host = config_.advertise.value_or(config_.bind).host;
  if (web_ui)
    std::printf(
        "the web UI is at https://%s; to sign in:  `sudo blixard access grant NAME admin --tenant "
        "'*'`, "
        "then `sudo blixard token create NAME`\n",
        to_string(*web_ui).c_str());
  std::printf(
      "VM traffic between hosts is encrypted only with WireGuard: see `sudo blixard node show "
      "%s`\n",
      to_string(config_.id).c_str());
}

or_error<void> first_host::run() {
  auto done = choose_settings().and_then([&] { return check_preconditions(); }).and_then([&] {
    return host_.prepare();
  });
  if (!done) return done;
  const bool had_key = directory_.public_key().has_value();
  done = host_.as_owner([&] { return make_files(); })
             .and_then([&] { return host_.save(); })
             .and_then([&] { return start(!token_.empty() || !had_key || !host_.was_saved()); });
  if (!done) return done;
  if (token_.empty())
    std::puts("to add a node:  `sudo blixard node invite` prints the command to run on its host");
  else
    std::printf(
        "to add a node, run this on its host within an hour:  sudo blixard join %s\n"
        "to add more nodes:  `sudo blixard node invite --count 5` prints their commands\n",
        token_.c_str());
  if (!has_cluster_) print_first_steps();
  return {};
}

}  // namespace

int run_init(const strings& args) {
  if (shows_help(args, init_usage)) return 0;
  auto host = host_setup::of("init", args, {"bind", "bootstrap", "join", "witness", "repl"});
  if (!host) return report_error(host.error());
  if (!host->words.empty())
    return report_error(ctl_exit::usage, "blixard init takes only flags",
                        "to use a join token, run `blixard join TOKEN`; see blixard init --help");
  const auto done = host->data_owner().and_then([&](const auto& data) {
    return first_host{std::move(*host), data}.run();
  });
  return done ? 0 : report_error(done.error());
}

}  // namespace blixard::apps
