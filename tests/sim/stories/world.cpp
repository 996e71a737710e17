#include "tests/sim/stories/world.hpp"

#include <algorithm>
#include <cstdio>
#include <iterator>
#include <sstream>
#include <utility>
#include <variant>

#include "messages/domain/principal.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/proto.hpp"
#include "messages/uuid.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/consensus/controllers/disk_controller.hpp"
#include "runtime/consensus/controllers/replica_controller.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/rules/cluster/simulated_nodes.hpp"
#include "runtime/state/rules/workflows/step_checks.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim::stories {
namespace {

std::string text_of(const block& b) {
  const auto one = [](sector s) { return s == bad_sector ? "X" : std::to_string(s); };
  return one(b[0]) + "." + one(b[1]) + " ";
}

std::string text_of(const file& f) {
  auto out = std::string{" "} + pool_names.at(f.pool) + "[";
  for (std::uint64_t at = 0; at < disk_blocks; ++at) {
    out += text_of(f.data.at(at));
    if (const auto stored = f.stored(at); stored.sum != 0)
      out += std::string{f.anomaly_at(at) ? "!" : "="} + (stored.is_certain ? " " : "? ");
  }
  for (const auto& [at, old] : f.saved) out += "saved " + text_of(old);
  return out + "stamp " + std::to_string(static_cast<int>(f.stamp.status)) + "]";
}

/// Only the order of the stamps matters.
std::string text_of(const pb::Disk& disk) {
  std::ostringstream out;
  out << "\n  disk " << disk.name() << " " << disk.format() << " " << disk.has_rollback()
      << disk.has_former() << disk.has_origin() << disk.is_read() << disk.differs()
      << disk.base().empty() << (disk.differed_index() != 0) << disk.pool() << disk.has_live_move()
      << disk.live_move().has_failure() << disk.live_move().in_place();
  for (const auto& c : disk.copies()) {
    const auto is_older = [&c](const auto& other) { return other.stamp() <= c.stamp(); };
    out << " n" << c.node() << ":" << pb::Disk::CopyState_Name(c.state()).substr(5) << ","
        << (c.stamp() == 0 ? 0 : std::ranges::count_if(disk.copies(), is_older)) << c.damaged()
        << c.file() << (c.failing_ms() != 0) << c.move().from() << ",from";
    for (const auto source : c.sources()) out << source;
  }
  for (const auto& d : disk.differences()) out << " {" << d.ShortDebugString() << "}";
  return out.str();
}

/// Checks the removal of a replica in a cluster without a spare host.
void require_two_replicas(const world& w, node_id dropped) {
  const auto v = w.vm();
  const auto is_usable = [&](const pb::Disk::Copy& c) {
    return state::usability_of(*w.sm.inventory(), *v, node_id{c.node()}) == pb::Disk::USABLE;
  };
  if (v->spec().copies() == 3 && !w.sm.node(dropped)->removed() &&
      std::ranges::count_if(v->disks(0).copies(), is_usable) < 2)
    throw failure("a rebuild leaves two usable replicas", w.summary());
}

}  // namespace

world::world(const setup& s, observer& o)
    : moves(s.moves), in_place(s.in_place), truths(s.disks), observer_(&o) {
  const auto must = [this](const std::string& line) {
    if (!command(line)) throw failure("the setup works", line);
  };
  for (std::uint64_t id = 1; id <= std::max(s.replicas + (in_place ? 0 : 1), 3U); ++id)
    start_host(hosts.emplace_back(host{node_id{id}}));
  pb::Command level;
  level.mutable_cluster_level()->set_level(limits::level);
  apply(level);
  for (std::size_t i = 0; i < s.disks; ++i) pools.push_back(i);
  if (moves) pools.push_back(pool_number("c"));
  for (const auto i : pools)
    must(std::string{"pool add "} + pool_names.at(i) + " /" + pool_names.at(i));
  for (auto& h : hosts) report_pools(h);
  const auto replicas = " --replicas " + std::to_string(s.replicas);
  must("vm create v --backend qemu --disk 1M --pool a --stopped" + replicas +
       (s.replicas == 1 && (s.is_verified || moves) ? " --track-changes" : ""));
  if (s.disks > 1) {
    must("disk create data --size 1M --pool b" + replicas);
    must("disk attach data v");
  }
  must("vm start v");
  settle();
  for (std::uint64_t range = 0; range < s.disks * disk_blocks; ++range) {
    if (!running) throw failure("the setup works", summary());
    running->write(*this, range, truths[range / disk_blocks].data.at(range % disk_blocks) = {1, 1});
  }
  last_write = 1;
  take_snapshot();
  if (s.is_verified) must("disk verify v");
  settle();
  if (!s.runs) must("vm stop v");
  settle();
}

/// The snapshot is from before the guest's first writes, so that it does not stand in for them.
void world::take_snapshot() {
  constexpr sector older = first_rot - 1;
  pb::Command c;
  auto& image = *c.mutable_image_add()->mutable_image();
  image.set_name("s");
  image.mutable_source()->set_tenant("default");
  image.mutable_source()->set_vm("v");
  image.mutable_source()->set_vm_id(vm()->id());
  image.mutable_source()->set_stopped(true);
  pb::Command held;
  for (const auto& disk : disks()) {
    auto& one = *image.add_files();
    one.set_hash(std::string(32, disk.pool().front()));
    one.set_bytes(disk.bytes());
    one.set_disk_bytes(disk.bytes());
    one.set_format("raw");
    one.set_disk(disk.name());
    held.mutable_image_files()->add_here(one.hash());
    snapshot.push_back({{{older, older}, {older, older}}});
  }
  c.mutable_image_add()->set_node(vm()->node());
  if (const auto added = apply(c); added.error() != 0)
    throw failure("the setup works", added.message());
  for (const auto& h : hosts) {
    held.mutable_image_files()->set_node(h.id.value());
    held.mutable_image_files()->set_incarnation(h.incarnation);
    apply(held);
  }
}

void world::note(const std::function<std::string()>& text) const {
  if (observer_->is_verbose) std::printf("%s\n", text().c_str());
}

// --- the log

pb::Answer world::apply(pb::Command c) {
  c.set_time_ms(++now_ms);
  const auto before = in_place && c.copy_place().drop() != 0 ? vm() : nullptr;
  auto out = sm.apply({term{1}, sm.applied_index().next(), entry_kind::normal,
                       to_slice(principal::of_node(node_id{UINT64_MAX}).signs(c))});
  note([&] { return "    " + c.ShortDebugString().substr(0, 300) + " " + out.answer->message(); });
  if (before && vm()->disks(0).copies_size() < before->disks(0).copies_size())
    require_two_replicas(*this, node_id{c.copy_place().drop()});
  if (out.answer->error() == 0) {
    ++progress;
    observer_->effects.insert(state::rule_of_command(c.op_case())->effect);
  }
  return std::move(*out.answer);
}

bool world::command(const std::string& line) {
  std::istringstream in{line};
  std::vector<std::string> words{std::istream_iterator<std::string>{in}, {}};
  for (auto& word : words)
    if (word.size() == 2 && word[0] == 'n') word.erase(0, 1);  // the CLI looks up a node's name
  if (line.starts_with(removal_command)) {
    pb::ConfChange change;
    change.add_changes()->set_op(pb::CONF_REMOVE);
    change.mutable_changes(0)->set_node(std::stoull(words.back()));
    (void)sm.apply({term{1}, sm.applied_index().next(), entry_kind::conf, to_slice(change)});
    return true;
  }
  const auto request = cli::parse_command(words).and_then(
      [this](const cli::invocation& i) { return i.spec->build(i, {.now_ms = now_ms}); });
  pb::Command c;
  if (!request || !parse(c, request->body))
    throw failure("advice is a command", line + ": " + (request ? "" : request.error().message));
  if (c.has_vm_create()) {  // the leader's part
    c.mutable_vm_create()->set_uuid(std::string(uuid_bytes, 'v'));
    c.mutable_vm_create()->set_disk_id(std::string(uuid_bytes, 'd'));
  }
  const bool is_accepted = apply(std::move(c)).error() == 0;
  run_workflow();
  return is_accepted;
}

/// Takes a rollback to its end. Its only job is the snapshot of the state that it replaces.
void world::run_workflow() {
  const auto& t = sm.contents();
  for (auto due = state::active_steps(t); !due.empty(); due = state::active_steps(t)) {
    const auto action = state::action_for(t, due[0], false);
    pb::Command c;
    if (std::holds_alternative<pb::Query>(action)) {
      const auto job = keep_state(node_id{due[0].step->node()});
      *c.mutable_workflow_advance() = *state::outcome_of_request(t, state::active_steps(t)[0], job);
    } else {
      *c.mutable_workflow_advance() = std::get<pb::WorkflowAdvance>(action);
    }
    if (apply(std::move(c)).error() != 0) throw failure("a rollback ends", summary());
  }
}

/// Returns the answer of the ended job. The rule does not count the snapshot, so it has no content.
pb::Answer world::keep_state(node_id source) {
  const auto v = vm();
  pb::Answer out;
  out.mutable_job()->set_ended(true);
  out.mutable_job()->set_error(static_cast<std::uint32_t>(errc::unavailable));
  if (!state::is_readable(state::usability_of(*sm.inventory(), *v, source))) return out;
  pb::Command c;
  c.mutable_image_add()->set_node(source.value());
  auto& image = *c.mutable_image_add()->mutable_image();
  image.set_name("before-rollback-" + to_string(sm.applied_index()));
  image.mutable_source()->set_vm_id(v->id());
  image.mutable_source()->set_stopped(true);
  image.mutable_source()->set_generation(v->generation());
  image.mutable_source()->mutable_kept();
  auto& one = *image.add_files();
  one.set_hash(std::string(32, 'k'));
  one.set_disk_bytes(v->disks(0).bytes());
  one.set_format("raw");
  out.mutable_job()->set_error(apply(std::move(c)).error());
  return out;
}

/// The controllers are new each time, so they know of no earlier proposals.
void world::lead(bool is_patient) {
  const std::int64_t timeout_ms = is_patient ? INT32_MAX : 0;
  auto due = consensus::replica_controller{timeout_ms}.due(sm, now_ms, 1);
  std::ranges::move(consensus::disk_controller{timeout_ms}.due(sm, now_ms, 1),
                    std::back_inserter(due));
  for (const auto& bytes : due)
    if (pb::Command c; parse(c, bytes)) apply(std::move(c));
  const auto v = vm();
  if (v->phase() != pb::PHASE_PENDING) return;
  pb::Command c;
  c.mutable_vm_place()->set_vm(v->id());
  c.mutable_vm_place()->set_generation(v->generation());
  const auto& plan = *c.mutable_vm_place()->mutable_decision() =
      state::plan_pending_vm(*sm.inventory(), *v, {});
  if (plan.node() != 0 &&
      (std::ranges::count(v->gave_up(), plan.node()) == 0 || now_ms >= v->retry_ms()))
    apply(std::move(c));
}

void world::settle(bool is_patient, std::uint64_t until) {
  constexpr int rounds_max = 300;
  for (int round = 0; round < rounds_max; ++round) {
    const auto before = progress;
    for (auto& h : hosts)
      if (h.is_up && progress < until) run_node(h);
    if (progress >= until) return;
    lead(is_patient);
    for (int waits = 0; waits < 3 && running && progress == before; ++waits)
      running->pass_time(*this);
    if (progress != before) continue;
    if (!running || !running->has_ended) return;
    running.reset();  // a guard does not wait for ever for its relay
  }
  throw failure("the cluster comes to rest", summary());
}

// --- files

std::size_t host::pool_of(const pb::Disk& disk) const {
  if (const auto f = files.find(disk.id()); f != files.end()) return f->second.pool;
  const auto* own = replica_on(disk.copies(), id);
  return pool_number(own != nullptr && own->has_move() ? own->move().from() : disk.pool());
}

std::vector<pb::Disk> world::disks() const {
  std::vector<pb::Disk> out;
  if (const auto v = vm()) out.assign(v->disks().begin(), v->disks().end());
  for (const auto& one : sm.disks_after({}, SIZE_MAX)) out.push_back(one->disk());
  return out;
}

file* world::open(node_id node, const pb::Disk& disk) {
  auto& h = at(node);
  // A guard knows the disk only as it was at the start, perhaps in another pool.
  const auto v = vm();
  const auto& current = v->disks(0).id() == disk.id() ? v->disks(0) : disk;
  if (!h.is_up || !h.can_store(current)) return nullptr;
  auto& f =
      h.files.try_emplace(disk.id(), file{.disk = number_of(disk), .pool = h.pool_of(current)})
          .first->second;
  if (f.bytes != 0 && f.bytes < disk.bytes())
    std::ranges::replace(truths.at(f.disk).checksum, truth::proof::certain, truth::proof::doubted);
  f.grow(disk.bytes());
  return &f;
}

void world::keep_checksums(file& in, const checksum_list& list) {
  in.list = list;
  auto& t = truths.at(in.disk);
  for (std::uint64_t at = 0; at < disk_blocks; ++at)
    if (list.sums.at(at) == sum_of(t.data.at(at))) t.checksum.at(at) = truth::proof::certain;
}

std::string world::summary() const {
  const auto v = vm();
  const auto all = disks();
  std::ostringstream out;
  out << "  VM " << pb::Phase_Name(v->phase()) << " on " << v->node() << " to " << v->move_to()
      << " replicas " << v->spec().copies() << " disks " << v->disks_size() << " " << v->desired()
      << v->disks_open() << v->has_verifying() << v->verifying().scheduled()
      << v->verifying().repair_from() << v->gave_up_size() << is_snapshot_damaged << is_guest_paused
      << v->moving().live() << v->moving().for_pool() << (running ? running->summary() : "") << " "
      << v->verified().judged().need_choice() << v->verified().judged().need_stop()
      << v->verified().judged().lost();
  for (const auto& t : truths)
    for (std::uint64_t at = 0; at < disk_blocks; ++at)
      out << " " << text_of(t.data.at(at)) << static_cast<int>(t.checksum.at(at));
  for (const auto& disk : all) out << text_of(disk);
  for (const auto& h : hosts) {
    const auto node = sm.node(h.id);
    out << "\n  n" << h.id.value() << (h.is_up ? "" : " down")
        << (h.is_away_briefly ? " briefly" : "") << (node->removed() ? " removed" : "")
        << (node->draining() ? " drains" : "") << " drives " << static_cast<int>(h.drives[0])
        << static_cast<int>(h.drives[1]) << static_cast<int>(h.drives[2]) << node->removals_size()
        << std::ranges::count(v->traces(), h.id.value());
    std::multiset<std::string> files;
    for (const auto& [id, f] : h.files) {
      const auto disk = std::ranges::find(all, id, &pb::Disk::id);
      files.insert(text_of(f) + (disk == all.end()         ? "kept"
                                 : f.bytes < disk->bytes() ? disk->name() + " smaller"
                                                           : disk->name()));
    }
    for (const auto& f : h.dropped) files.insert(text_of(f));
    for (const auto& text : files) out << text;
  }
  return out.str();
}

}  // namespace blixard::sim::stories
