#include "apps/node/node_images.hpp"

#include <algorithm>
#include <caf/send.hpp>
#include <chrono>
#include <filesystem>
#include <utility>

#include "actors/host/images.hpp"
#include "apps/version.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::apps {

std::unique_ptr<images::image_store> make_image_store(const node_config& config,
                                                      const actors::links& to,
                                                      images::image_store::settings s) {
  s.data_dir = std::filesystem::absolute(config.data_dir).lexically_normal().string();
  s.self = config.id;
  s.version = version;
  s.mirror = config.image_mirror;
  if (!config.tls.key.empty()) s.key_file = std::filesystem::absolute(config.tls.key).string();
  s.propose = [&to](pb::Command c, const principal& by,
                    std::function<void(const pb::Answer&)> done) {
    caf::anon_send(to.images, actors::image_command{
                                  std::make_shared<const pb::Command>(by.signs(std::move(c))),
                                  std::move(done)});
  };
  s.look_up = [&to](const pb::Query& q, auto done) { actors::look_up(to, q, std::move(done)); };
  s.forget_after = std::chrono::seconds{config.keep_unused_images_ms / 1000};
  s.temporary_check_delay = std::min(s.forget_after, std::chrono::seconds{60});
  return std::make_unique<images::image_store>(std::move(s));
}

}  // namespace blixard::apps
