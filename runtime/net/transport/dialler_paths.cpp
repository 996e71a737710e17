// The part of the dialler that measures the paths to its peers, and chooses between two networks.
//
// The pings of MAIN show reachability, round trip and loss. Full-size pings need connections of
// their own, because a packet that never passes blocks all that follows it. A node with few paths
// probes all of them. Otherwise it probes two at a time, which is enough to notice a fault of its
// own link at once.
#include <algorithm>

#include "runtime/base/os/durations.hpp"
#include "runtime/net/transport/dialler.hpp"

namespace blixard::net {
namespace {

constexpr std::size_t always_probed_max = 8;
constexpr std::size_t probed_at_once = 2;
constexpr std::size_t ticks_per_probed_path = 10;
/// A speed test doubles its padding until that takes long enough, or reaches the maximum.
constexpr std::size_t first_padding_bytes = 64 * limits::KiB;
constexpr std::size_t padding_max_bytes = 8 * limits::MiB;
constexpr std::uint64_t speed_test_ns = 100 * ns_per_ms;
constexpr std::uint64_t between_speed_tests_ns = 10'000 * ns_per_ms;

}  // namespace

void dialler::on_links_changed(peer& p) {
  for (auto& way : p.paths) {
    way.meter.set_connected(way.main.is_up());
    if (way.probe.via == nullptr) way.measured.is_measuring = false;
  }
  if (!p.sending(channel::main).is_up()) p.sends_on_second = p.on(true).main.is_up();
}

/// The other paths may have failed too, and an idle one would show that only much later.
void dialler::on_outage(peer& p, link& l, const session& s) {
  const auto now = shared_.io.now_ns();
  l.redial_until_ns = now + config_.redial_for_ms * ns_per_ms;
  l.redial_ms = config_.redial_ms + static_cast<std::uint32_t>(3 * s.rtt_ns() / ns_per_ms);
  p.on(l.is_second).meter.interrupted(now);
  if (p.bulk.is_second != p.sends_on_second) close(p, p.bulk);
  for (auto& [id, other] : peers_)
    if (auto* via = other.on(l.is_second).main.via) via->ping();
}

void dialler::on_probe_lost(path& way, const session& s) {
  const auto why = s.closed_reason();
  if ((why != close_reason::unresponsive && why != close_reason::handshake_timeout) ||
      !way.main.is_up() ||
      way.main.via->silent_for_ns(shared_.io.now_ns()) > config_.ping_interval_ms * ns_per_ms / 2)
    return;
  way.meter.probed(false);
  way.measured = {};
}

void dialler::on_ping_answered(session& s, const ping_result& r) {
  auto& way = peers_.at(s.info().node).on(s.info().is_second);
  const auto now = shared_.io.now_ns();
  if (r.padding_bytes != 0) {  // its losses are those of a full queue
    if (r.took_ns < speed_test_ns && r.padding_bytes < padding_max_bytes)
      return s.ping(2 * r.padding_bytes);
    way.measured.bytes_per_second = r.padding_bytes * 1'000 * ns_per_ms / (r.took_ns + 1);
    way.measured.is_measuring = false;
    return continue_speed_test();
  }
  if (r.took_ns < routing::path_meter::second_ns || r.packets.lost < 3)
    way.meter.count(r.packets.sent, r.packets.lost, now);
  else if (s.info().chan == channel::main)
    way.meter.interrupted(now);
  if (s.info().chan != channel::probe) return;
  way.meter.probed(true);
  way.has_small_packets = false;
  way.measured.packet_bytes = r.packets.packet_bytes;
  if (way.measured.is_measuring) continue_speed_test();
}

void dialler::tick() {
  for (auto& [id, p] : peers_)
    if (has_second_path(p)) choose_network(p);
  if (config_.probes) choose_probes();
}

/// Frames change to another working connection only once the earlier ones have arrived.
void dialler::choose_network(peer& p) {
  const auto now = shared_.io.now_ns();
  p.choice.update(p.on(false).meter.verdict(now), p.on(true).meter.verdict(now), now);
  for (auto& way : p.paths)  // with a spare at hand, give up sooner
    if (way.main.is_up())
      set_unacked_timeout(way.main.via->conn().fd(),
                          config_.outage_ms / (p.on(!way.main.is_second).main.is_up() ? 2 : 1));
  if (p.sends_on_second == p.choice.is_second() || !p.on(p.choice.is_second()).main.is_up()) return;
  const auto& current = p.sending(channel::main).via->conn();
  if (current.queued_bytes() == 0 && counts_of(current.fd()).unacknowledged == 0)
    p.sends_on_second = p.choice.is_second();
}

void dialler::choose_probes() {
  std::vector<std::pair<peer*, path*>> all;
  const bool suspects_own_link = fail_all_probes();
  for (auto& [id, p] : peers_)
    for (auto& way : p.paths)
      if (way.main.is_up())
        all.emplace_back(&p, &way);
      else if (std::exchange(way.is_probed, false))
        close(p, way.probe);
  // Each node begins at another peer.
  const auto first = config_.self.value() + ++ticks_ / ticks_per_probed_path;
  for (std::size_t i = 0; i < all.size(); ++i) {
    const auto [p, way] = all[(first + i) % all.size()];
    const bool was_probed = way->is_probed;
    way->is_probed = i < (all.size() <= always_probed_max || suspects_own_link ? always_probed_max
                                                                               : probed_at_once) ||
                     way->meter.has_failed_probe() || way->measured.is_measuring;
    if (way->is_probed && !way->probe.waiting) dial(*p, way->probe);
    const bool is_answered =
        way->probe.is_up() && way->probe.via->silent_for_ns(shared_.io.now_ns()) == 0;
    if (way->is_probed && !is_answered) way->main.via->ping();  // for on_probe_lost()
    if (was_probed && !way->is_probed) close(*p, way->probe);
  }
}

/// Returns true if there are probes, and all are overdue or have failed.
bool dialler::fail_all_probes() const {
  const auto now = shared_.io.now_ns();
  bool has_any = false;
  for (const auto& [id, p] : peers_)
    for (const auto& way : p.paths) {
      if (!way.is_probed) continue;
      const bool is_overdue = way.probe.is_up() && way.probe.via->silent_for_ns(now) >
                                                       config_.ping_interval_ms * ns_per_ms / 2;
      if (is_overdue || way.meter.has_failed_probe() ||
          way.meter.verdict(now) == path_verdict::failing)
        has_any = true;
      else if (way.probe.is_up() && way.measured.packet_bytes != 0)
        return false;
    }
  return has_any;
}

void dialler::measure_speed() {
  const auto now = shared_.io.now_ns();
  if (now < next_speed_test_ns_) return;
  next_speed_test_ns_ = now + between_speed_tests_ns;
  for (auto& [id, p] : peers_)
    for (auto& way : p.paths) way.measured.is_measuring = way.probe.is_up();
  continue_speed_test();
}

/// The paths share this host's link, so they are measured one by one.
void dialler::continue_speed_test() {
  for (auto& [id, p] : peers_)
    for (auto& way : p.paths)
      if (way.measured.is_measuring) return way.probe.via->ping(first_padding_bytes);
}

path_report dialler::report() const {
  path_report out{.has_second = config_.second.valid(), .is_unsteady = fail_all_probes()};
  for (const auto& [id, p] : peers_) {
    if (!p.member) continue;
    ++out.peers;
    const auto first = p.paths[0].meter.verdict(shared_.io.now_ns());
    const auto second = p.paths[1].meter.verdict(shared_.io.now_ns());
    if (first != path_verdict::sound) out.faults.push_back({id, false, first, second < first});
    if (second != path_verdict::sound && has_second_path(p))
      out.faults.push_back({id, true, second, first < second});
  }
  return out;
}

}  // namespace blixard::net
