#include "apps/node/node_backups.hpp"

#include <algorithm>
#include <caf/send.hpp>
#include <chrono>
#include <filesystem>
#include <future>
#include <utility>

#include "actors/host/images.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/images/files.hpp"
#include "runtime/net/io/loop.hpp"

namespace blixard::apps {

std::unique_ptr<backups::service> make_backup_service(const node_config& config,
                                                      const actors::links& to,
                                                      const actors::shared_info& info,
                                                      images::image_store& image_store) {
  backups::service::settings s;
  s.here.data_dir = std::filesystem::absolute(config.data_dir).lexically_normal().string();
  s.here.do_job = [&image_store](const pb::JobStart& job, const backups::watcher& watch,
                                 const std::function<bool()>& should_continue) {
    return image_store.do_job(job, {watch, should_continue});
  };
  s.here.open_view = [&image_store](const pb::SnapshotTake& what, const disks::mark_request& mark,
                                    const backups::watcher& watch,
                                    const std::function<bool()>& should_continue) {
    return image_store.open_view(what, mark, {watch, should_continue});
  };
  s.here.look_up = [&to](const pb::Query& q, const std::function<bool()>& should_continue) {
    using namespace std::chrono_literals;
    const auto answer = std::make_shared<std::promise<pb::Answer>>();
    auto result = answer->get_future();
    actors::look_up(to, q, [answer](const pb::Answer& a) { answer->set_value(a); });
    for (auto left = 60'000ms; left > 0ms && should_continue(); left -= 100ms)
      if (result.wait_for(100ms) == std::future_status::ready) return result.get();
    pb::Answer late;
    late.set_error(static_cast<std::uint32_t>(errc::timeout));
    late.set_message("the leader has not answered");
    return late;
  };
  s.here.rivals = std::make_shared<backups::rival_search>();
  s.here.free_bytes = images::usable_bytes_in;
  s.propose = [&to](pb::Command c) {
    caf::anon_send(to.images, actors::image_command{
                                  std::make_shared<const pb::Command>(std::move(c)), nullptr});
  };
  s.here.lease_left = [&info] {
    const auto ends_ns = info.lease_ends_ns.load(std::memory_order_relaxed);
    return std::chrono::milliseconds{(ends_ns - std::min(ends_ns, net::boottime_ns())) / 1'000'000};
  };
  return std::make_unique<backups::service>(std::move(s));
}

}  // namespace blixard::apps
