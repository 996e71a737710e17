#include "apps/node/node_tls.hpp"

#include <spdlog/spdlog.h>

#include <chrono>
#include <thread>
#include <utility>

#include "runtime/consensus/storage/data_dir.hpp"
#include "runtime/net/tls/tls_directory.hpp"
#include "runtime/state/tables/permissions_view.hpp"

namespace blixard::apps {
namespace {

tl::unexpected<start_error> tls_error(const error& why) {
  return tl::unexpected(
      start_error{static_cast<int>(exit_code::tls),
                  why.hint.empty() ? why.message : why.message + ": " + why.hint});
}

}  // namespace

start_result<tls_ptr> read_certificate(const node_config& config,
                                       net::tls_credentials::event_fn on_event) {
  if (!config.tls.configured()) return tls_ptr{};
  auto loaded = net::tls_credentials::load(config.tls, config.id, std::move(on_event));
  if (loaded) return std::move(*loaded);
  auto why = loaded.error();
  if (!config.tls.of_cluster) return tls_error(why);
  storage::posix_file_system files;
  if (const auto owner = storage::owner_for(files, config.data_dir, config.id); !owner)
    return tl::unexpected(
        start_error{storage::exit_code(owner.error().code), owner.error().message});
  if (!net::tls_credentials::load(net::tls_directory{config.data_dir}.files(), std::nullopt))
    why.hint = "if the files are lost, run `blixard node invite --id " + to_string(config.id) +
               "` on a member and `blixard join TOKEN` here; on a cluster's only node, run "
               "`blixard init`. The data is kept";
  return tls_error(why);
}

// The owner is checked so that a wrong --id cannot replace the certificate of the node that owns
// the data.
bool signs_certificate(const node_config& config) {
  storage::posix_file_system files;
  return config.tls.of_cluster && storage::owner_for(files, config.data_dir, config.id) &&
         net::tls_directory{config.data_dir}.is_due(config.id);
}

start_result<tls_ptr> load_certificate(const node_config& config) {
  if (signs_certificate(config)) {
    if (const auto done = net::tls_directory{config.data_dir}.renew(config.id); !done)
      return tls_error(done.error());
    spdlog::info("signed a new certificate for this node: {}", config.tls.cert);
  }
  auto tls = read_certificate(config, [](bool ok, const std::string& line) {
    spdlog::log(ok ? spdlog::level::info : spdlog::level::err, "{}", line);
  });
  if (tls && *tls) spdlog::info("mutual TLS as {}", net::to_string((*tls)->identity()));
  return tls;
}

void wait_for_authority(const actors::shared_info& info, const stop_signals& signals,
                        const std::function<void()>& send_ticks) {
  if (!info.tls || !info.tls->files().of_cluster) return;
  const net::tls_directory directory{info.data_dir};
  const auto is_done = [&] {
    const auto known = info.permissions.load();
    return known && !known->authorities.empty() && directory.invitation().empty() &&
           known->recorded_key(info.self) == info.tls->key() && directory.signer() &&
           !directory.is_due(info.self);
  };
  const auto until = std::chrono::steady_clock::now() + std::chrono::seconds{10};
  while (info.registered.load(std::memory_order_acquire) && !signals.stop_requested() &&
         !is_done() && std::chrono::steady_clock::now() < until) {
    send_ticks();
    std::this_thread::sleep_for(std::chrono::milliseconds{10});
  }
}

}  // namespace blixard::apps
