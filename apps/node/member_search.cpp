#include "apps/node/member_search.hpp"

#include <spdlog/spdlog.h>

#include <algorithm>
#include <chrono>
#include <string>
#include <utility>

#include "runtime/net/io/loop.hpp"

namespace blixard::apps {
namespace {

using namespace std::chrono_literals;
constexpr auto search_interval = 2s;
constexpr std::uint64_t leaderless_ns = 10'000'000'000;
constexpr std::uint64_t advise_every_ns = 60'000'000'000;

}  // namespace

member_search::member_search(const actors::shared_info& info, std::vector<endpoint> places,
                             probe_identity as, found_fn found)
    : info_(info),
      candidates_(std::move(places)),
      identity_(std::move(as)),
      on_found_(std::move(found)) {
  worker_.start_or_retry([this] { run(); });
}

void member_search::run() {
  do {
    const auto links = info_.links.load();
    if (!links) continue;
    search(*links);
    log_advice(*links);
  } while (worker_.sleep(search_interval));
}

void member_search::search(const actors::link_view& links) {
  const auto is_missing = [](const auto& l) { return !l.connected; };
  if (std::ranges::none_of(links.links, is_missing)) return;
  for (const auto& place : candidates_) {
    const auto where = net::address::parse(to_string(place));
    const auto is_present = [&](const auto& l) { return l.connected && l.where == *where; };
    if (!where || std::ranges::any_of(links.links, is_present)) continue;
    if (worker_.is_stopping()) return;
    const node_id who = probe_node_id(place, identity_);
    if (std::ranges::any_of(links.links,
                            [&](const auto& l) { return l.node == who && !l.connected; }))
      on_found_(who, *where);
  }
}

void member_search::log_advice(const actors::link_view& links) {
  const auto now = net::monotonic_ns();
  if (info_.flags->leader()) {
    leaderless_since_ns_ = 0;
    return;
  }
  if (leaderless_since_ns_ == 0) leaderless_since_ns_ = now;
  if (now - leaderless_since_ns_ < leaderless_ns) return;
  if (advised_ns_ != 0 && now - advised_ns_ < advise_every_ns) return;
  std::string missing;
  for (const auto& l : links.links)
    if (!l.connected)
      missing += (missing.empty() ? "node " : ", node ") + to_string(l.node) + " at " +
                 l.where.to_string();
  if (missing.empty()) return;
  advised_ns_ = now;
  spdlog::warn(
      "there is no leader, and this node cannot reach {}. Start the nodes that are down. If a node "
      "has moved to another address, restart this node with --join HOST:PORT of any member. If a "
      "majority is permanently lost, see blixard recover --help",
      missing);
}

}  // namespace blixard::apps
