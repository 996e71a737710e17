#include "apps/node/node_images.hpp"

#include <algorithm>
#include <caf/send.hpp>
#include <chrono>
#include <filesystem>
#include <utility>

#include "actors/host/images.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::apps {

std::unique_ptr<images::image_store> make_image_store(
    const node_config& config, const tls_ptr& tls, const actors::links& to,
    images::snapshot_fn snapshot, images::targets_fn targets,
    std::function<void(const char* level, const std::string& line)> log) {
  const auto propose = [&to](pb::Command c, std::function<void(const pb::Answer&)> done) {
    caf::anon_send(
        to.images,
        actors::image_command{std::make_shared<const pb::Command>(std::move(c)), std::move(done)});
  };
  const std::chrono::seconds keep_unused{config.keep_unused_images_ms / 1000};
  return std::make_unique<images::image_store>(images::image_store::settings{
      .data_dir = std::filesystem::absolute(config.data_dir).lexically_normal().string(),
      .self = config.id,
      .tls = tls,
      .propose = propose,
      .look_up = [&to](const pb::Query& q, auto done) { actors::look_up(to, q, std::move(done)); },
      .snapshot = std::move(snapshot),
      .log = std::move(log),
      .targets = std::move(targets),
      .forget_after = keep_unused,
      .temporary_check_delay = std::min(keep_unused, std::chrono::seconds{60})});
}

}  // namespace blixard::apps
