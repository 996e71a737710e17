// See pools.hpp.
#include "runtime/state/rules/data/pools.hpp"

#include <algorithm>
#include <set>
#include <utility>
#include <vector>

#include "messages/domain/error_details.hpp"
#include "messages/domain/idle_disks.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/pools.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/in_place_move.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/placement/live_move.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/data/detached_replicas.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/survey.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/standby/standby.hpp"
#include "runtime/state/rules/vm/allowed.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t pool_text_max_bytes = 512;
constexpr std::uint64_t pool_size_max = 1ULL << 50U;
constexpr std::uint32_t pools_per_page = 2'000;

using node_numbers = google::protobuf::RepeatedField<std::uint64_t>;

std::string pool_label(std::string_view pool) { return "pool " + quote(shown_pool(pool)); }

bool refuse_pool(pb::Answer& answer, errc code, std::string why, std::string hint = {}) {
  refuse(answer, code, std::move(why), std::move(hint));
  return false;
}

bool can_have_pools(const pb::Node& node) { return node.incarnation() != 0 && !node.removed(); }

bool is_pool_known(const inventory& in, std::string_view pool) {
  bool is_known = pool.empty();
  in.nodes.for_each_from(node_id{}, [&](const node_usage& n) {
    is_known = is_known || (can_have_pools(*n.info) && pool_on(*n.info, pool) != nullptr);
    return !is_known;
  });
  return is_known;
}

/// Returns the node's pool, after inserting it if necessary.
pb::Pool& pool_entry(pb::Node& node, const std::string& name) {
  auto& all = *node.mutable_pools();
  const auto at = std::ranges::lower_bound(all, name, {}, &pb::Pool::name) - all.begin();
  if (pool_on(node, name) == nullptr) {
    all.Add()->set_name(name);
    std::rotate(all.pointer_begin() + at, all.pointer_end() - 1, all.pointer_end());
  }
  return all[static_cast<int>(at)];
}

void add_pool_item(const node_usage& n, const pb::Pool& pool, pb::PoolItems& to) {
  auto& item = *to.add_items();
  item.set_node(n.id.value());
  item.set_is_node_up(is_healthy(*n.info));
  item.set_allocated_bytes(n.allocated.in_pool(pool.name()));
  *item.mutable_pool() = pool;
  if (pool.name().empty()) item.mutable_pool()->set_size_bytes(n.capacity.disk_bytes);
}

/// Returns true if the node has a replica of the disk that is in the pool, or is to move there.
bool uses_pool(const pb::Disk& disk, node_id node, const std::string& pool) {
  const auto* c = replica_on(disk.copies(), node);
  return c != nullptr && (disk.pool() == pool || (c->has_move() && c->move().from() == pool));
}

void set_pool_of(pb::Disk& disk, const std::string& pool) {
  for (auto& c : *disk.mutable_copies()) {
    const auto from = c.has_move() ? c.move().from() : disk.pool();
    c.clear_move();
    if (from != pool) c.mutable_move()->set_from(from);
  }
  disk.set_pool(pool);
}

class pool_commands : command_context {
 public:
  explicit pool_commands(const command_context& w) : command_context(w) {}

  void add(const pb::PoolAdd& request, pb::Answer& answer);
  void remove(const pb::PoolRemove& request, pb::Answer& answer);
  void move(const pb::DiskMove& request, pb::Answer& answer);
  void report(const pb::NodePools& report, pb::Answer& answer);

 private:
  [[nodiscard]] bool select_nodes(const node_numbers& named, std::vector<node_ptr>& out,
                                  pb::Answer& answer) const;
  [[nodiscard]] std::string user_of(node_id node, const std::string& pool) const;
  [[nodiscard]] bool check_replacement(const pb::Node& node, const pb::Pool& pool,
                                       pb::Answer& answer) const;
  void record_pool(const pb::Pool& reported, pb::Node& node) const;
  void outdate_lost_replica(const std::string& id, node_id node);
  void record_replica(const pb::NodePools::Replica& reported, std::uint64_t node);
};

bool check_pool_name(const std::string& name, pb::Answer& answer) {
  if (name == default_pool)
    return refuse_pool(answer, errc::invalid_argument,
                       "the pool 'default' is a node's data directory, and always exists");
  return is_dns_label(name) || refuse_pool(answer, errc::invalid_argument, quote(name) + name_rule);
}

/// No named nodes means all that can have pools.
bool pool_commands::select_nodes(const node_numbers& named, std::vector<node_ptr>& out,
                                 pb::Answer& answer) const {
  if (named.empty())
    vms_and_nodes.inventory().nodes.for_each([&](const node_usage& n) {
      if (can_have_pools(*n.info)) out.push_back(n.info);
    });
  for (const auto id : std::set<std::uint64_t>(named.begin(), named.end())) {
    auto node = vms_and_nodes.node(node_id{id});
    if (!node || !can_have_pools(*node))
      return refuse_pool(answer, errc::not_found,
                         "there is no node " + std::to_string(id) + " that stores disks",
                         "see `node list`");
    out.push_back(std::move(node));
  }
  return true;
}

void pool_commands::add(const pb::PoolAdd& request, pb::Answer& answer) {
  const auto& name = request.name();
  const auto& directory = request.directory();
  std::vector<node_ptr> nodes;
  if (!check_pool_name(name, answer) || !select_nodes(request.nodes(), nodes, answer)) return;
  if (!directory.starts_with('/') || directory.size() > pool_text_max_bytes ||
      std::ranges::any_of(directory, [](unsigned char c) { return c < ' '; }))
    return refuse(answer, errc::invalid_argument,
                  "a pool's directory must be an absolute path of at most " +
                      std::to_string(pool_text_max_bytes) + " bytes, without control characters");
  if (request.replace() && request.nodes_size() != 1)
    return refuse(answer, errc::invalid_argument, "--replace applies to one node at a time",
                  "name it with --node", {.flag = "--replace"});
  for (const auto& node : nodes) {
    const auto* old = pool_on(*node, name);
    const auto label = "node " + std::to_string(node->id());
    if (old != nullptr && old->size_bytes() != 0 && old->directory() != directory &&
        !request.replace())
      return refuse(answer, errc::already_exists,
                    label + " has " + pool_label(name) + " in " + quote(old->directory()),
                    "name the nodes that lack the pool with --node");
    if (old != nullptr && request.replace() && !check_replacement(*node, *old, answer)) return;
    if (old == nullptr && node->pools_size() - (pool_on(*node, {}) ? 1 : 0) >= node_pools_max)
      return refuse(answer, errc::quota_exceeded,
                    label + " has " + std::to_string(node_pools_max) + " pools, the maximum");
  }
  auto& shown = *answer.mutable_pools();
  for (const auto& node : nodes) {
    pb::Node next = *node;
    auto& pool = pool_entry(next, name);
    // Without --replace, a pool is never set up twice: its file system may merely be unmounted.
    if (pool.size_bytes() == 0 || request.replace()) {
      pool.Clear();
      pool.set_name(name);
      pool.set_directory(directory);
      pool.set_added_index(applied.value());
    }
    add_pool_item(*vms_and_nodes.inventory().find(node_id{node->id()}), pool, shown);
    vms_and_nodes.put_node(std::move(next));
    if (request.replace())
      invalidate_replicas(*this, node_id{node->id()}, [&](const pb::Disk& disk) {
        return uses_pool(disk, node_id{node->id()}, name);
      });
  }
}

/// A replacement gives up the pool's files, so the node must have lost them, and use none of them.
bool pool_commands::check_replacement(const pb::Node& node, const pb::Pool& pool,
                                      pb::Answer& answer) const {
  const node_id id{node.id()};
  const auto where = pool_label(pool.name()) + " on node " + to_string(id);
  if (const auto user = user_of(id, pool.name()); is_available(pool) && !user.empty())
    return refuse_pool(
        answer, errc::invalid_state, where + " is available, and " + user + " uses it",
        "--replace does not copy its files; unmount it first if its drive is faulty; "
        "a node reports a missing pool within seconds");
  for (const vm_id each : vms_and_nodes.vms_on(id)) {
    const auto& vm = *vms_and_nodes.vm(each);
    const bool has_ended = vm.phase() == pb::PHASE_STOPPED || vm.phase() == pb::PHASE_FAILED;
    if (answer.error() == 0 && !has_ended &&
        std::ranges::any_of(vm.disks(), [&](auto& d) { return uses_pool(d, id, pool.name()); }))
      refuse(answer, errc::invalid_state, vm_label(vm) + " still runs from " + where,
             "stop or migrate it first");
  }
  return answer.error() == 0;
}

/// Names something that has a disk in the node's pool, or returns an empty string.
std::string pool_commands::user_of(node_id node, const std::string& pool) const {
  std::string out;
  const auto is_user = [&](const pb::Vm& vm) {
    return out.empty() &&
           std::ranges::any_of(vm.disks(), [&](auto& d) { return uses_pool(d, node, pool); });
  };
  for (const vm_id id : vms_and_nodes.by<node_index>().with_files_on(node))
    if (const auto vm = vms_and_nodes.vm(id); is_user(*vm)) out = vm_label(*vm);
  vms_and_nodes.detached_disks().items().for_each([&](const disk_table::item& i) {
    if (out.empty() && uses_pool(i.message->disk(), node, pool))
      out = "disk " + quote(i.message->disk().name());
  });
  std::get<trash_table>(tables.all).items().for_each([&](const trash_table::item& i) {
    if (is_user(i.message->vm())) out = vm_label(i.message->vm()) + " in the trash";
  });
  return out;
}

void pool_commands::remove(const pb::PoolRemove& request, pb::Answer& answer) {
  const auto& name = request.name();
  std::vector<node_ptr> nodes;
  if (!check_pool_name(name, answer) || !select_nodes(request.nodes(), nodes, answer)) return;
  std::erase_if(nodes, [&](const node_ptr& node) { return pool_on(*node, name) == nullptr; });
  if (nodes.empty())
    return refuse(answer, errc::not_found,
                  "there is no " + pool_label(name) + (request.nodes().empty() ? "" : " there"),
                  "see `pool list`");
  for (const auto& node : nodes)
    if (const auto user = user_of(node_id{node->id()}, name); !user.empty())
      return refuse(
          answer, errc::invalid_state,
          user + " uses pool " + quote(shown_pool(name)) + " on node " + std::to_string(node->id()),
          "move or delete its disks: see `disk list` and `trash list`");
  for (const auto* copy : copies_below(tables, {}))
    for (const auto& node : nodes)
      if (copy->backup().copy().node() == node->id() &&
          std::ranges::count(copy->pools(), name) != 0)
        return refuse(answer, errc::invalid_state,
                      "a policy keeps copies in " + pool_label(name) + " on node " +
                          std::to_string(node->id()),
                      "delete them first: see `help policy clear`");
  std::get<image_table>(tables.all).items().for_each([&](const image_table::item& i) {
    const bool is_snapshot = i.message->has_source();
    if (!is_snapshot && !(i.message->passing() && level() >= damage_level)) return;
    for (const auto& file : i.message->files())
      for (const auto& node : nodes)
        if (answer.error() == 0 && file.pool() == name &&
            std::ranges::count(file.nodes(), node->id()) != 0)
          refuse(answer, errc::invalid_state,
                 image_label(*i.message) + " uses " + pool_label(name) + " on node " +
                     std::to_string(node->id()),
                 is_snapshot ? "delete it first: see `snapshot list`"
                             : "it holds an imported or restored VM: start or delete that VM");
  });
  if (answer.error() != 0) return;
  for (const auto& node : nodes) {
    pb::Node next = *node;
    next.mutable_pools()->erase(std::ranges::find(next.pools(), name, &pb::Pool::name));
    vms_and_nodes.put_node(std::move(next));
  }
  answer.mutable_done();
}

/// Makes the pending move of a disk of the VM a live one, or refuses that.
bool begin_live_move(const inventory& in, pb::Vm& vm, pb::Disk& disk, bool in_place,
                     pb::Answer& answer) {
  const bool is_unused = vm.desired() == pb::DESIRED_STOPPED && !vm.has_suspension();
  if (is_unused || !has_unmoved_replica(disk)) return true;
  const bool has_begun = moves_live(disk);
  if (!has_begun) disk.mutable_live_move()->Clear();
  if (in_place && in.level >= in_place_move_level) disk.mutable_live_move()->set_in_place(true);
  if (has_begun) return true;
  update_pools_in_spec(vm);
  const auto why = live_move_obstacle(in, vm);
  if (why.code() == reason::NOTHING) return true;
  const bool lacks_node = why.code() == reason::POOL_MOVE_LACKS_NODE;
  auto hint = "without --live, it moves during `vm restart " + vm.spec().name() + "`";
  if (!is_replicated(vm))
    hint += "; after `vm set " + vm.spec().name() +
            " --track-changes` and that restart, it can move live";
  else if (lacks_node && vm.spec().copies() >= in_place_replicas_min && !moves_in_place(vm))
    hint += std::string{"; --in-place rebuilds one replica at a time, while the two others stay"} +
            (in.level < in_place_move_level ? ", once all nodes are updated" : "");
  else if (lacks_node && in_place && !moves_in_place(vm))
    hint += "; --in-place needs three replicas";
  return refuse_pool(answer, lacks_node ? errc::unplaceable : errc::invalid_state,
                     "the disk cannot move live, because " + vm_label(vm) + " " +
                         describe::sentence_for(why, limits::level, names_of(in)),
                     std::move(hint));
}

void pool_commands::move(const pb::DiskMove& request, pb::Answer& answer) {
  const std::string tenant{tenant_or_default(request.tenant())};
  const auto* detached = vms_and_nodes.detached_disks().find(disk_key(tenant, request.name()));
  const auto vm = detached ? nullptr : vms_and_nodes.vm_with_disk(tenant, request.name());
  if (detached == nullptr && !vm) return refuse_unknown_disk(tenant, request.name(), answer);
  if (vm && (!check_supports_disks(*vm, answer) ||
             !check_allowed(operation::move_disk, *vm, level(), answer)))
    return;
  const int index = vm ? index_of_disk(*vm, request.name()) : 0;
  pb::NamedDisk shown = vm ? to_named_disk(*vm, index) : *detached;
  auto& disk = *shown.mutable_disk();
  const auto pool = stored_pool(request.pool());
  if (!shown.waits_for().empty())
    return refuse(
        answer, errc::invalid_state,
        "disk " + quote(disk.name()) + " is being attached to VM " + quote(shown.waits_for()),
        "try again when it is attached");
  if (pool != disk.pool()) {
    disk_replicas elsewhere;
    for (const auto& c : disk.copies())
      if (!c.has_move() || c.move().from() != pool) *elsewhere.Add() = c;
    auto more = resources::of_disk(pool, disk.bytes());
    if (!check_pool_exists(*this, pool, answer) ||
        !check_disk_space(*this, elsewhere, pool, disk.bytes(), answer) ||
        !check_quotas(*this, {.tenant = tenant, .takes = std::move(more), .is_move = true}, answer))
      return;
    set_pool_of(disk, pool);
  }
  record_change(*this, disk);
  auto& answered = *answer.mutable_disks()->add_items() = shown;
  if (!vm) return vms_and_nodes.put_disk(std::move(shown));
  pb::Vm next = *vm;
  auto& moved = *next.mutable_disks(index);
  const bool is_live = request.live() && level() >= live_move_level;
  if (!is_live || moved.pool() != pool) moved.clear_live_move();
  const bool is_system_disk = vm->disks(index).name().empty();
  for (auto& one : *next.mutable_disks())
    if (one.pool() != pool && (one.id() == disk.id() || (is_system_disk && is_firmware(one))))
      set_pool_of(one, pool);
  if (is_live &&
      !begin_live_move(vms_and_nodes.inventory(), next, moved, request.in_place(), answer))
    return;
  answered.mutable_disk()->clear_live_move();
  if (moves_live(moved))
    answered.mutable_disk()->mutable_live_move()->set_in_place(moves_in_place(next, moved));
  record_disk_change(*this, next, index);
  vms_and_nodes.put_vm(std::move(next));
}

void pool_commands::record_pool(const pb::Pool& reported, pb::Node& node) const {
  const auto* known = pool_on(node, reported.name());
  const auto before = known != nullptr ? *known : pb::Pool{};
  if ((known == nullptr && !reported.name().empty()) ||
      before.added_index() != reported.added_index())
    return;
  auto& pool = pool_entry(node, reported.name());
  pool = reported;
  pool.set_directory(before.directory());
  pool.set_size_bytes(std::min(reported.size_bytes(), pool_size_max));
  pool.set_problem(bounded(reported.problem(), pool_text_max_bytes));
  const bool was_available = before.problem_ms() == 0;
  const bool keeps_time = level() >= damage_level && !pool.problem().empty();
  pool.set_problem_ms(!keeps_time ? 0 : was_available ? time_ms : before.problem_ms());
  pool.set_file_system(bounded(reported.file_system(), limits::name_max_bytes));
  if (pool.found_size() > static_cast<int>(limits::kept_files_max)) pool.clear_found();
  if (node.has_survey() && is_available(pool) && !is_available(before))
    request_listing(node, applied, time_ms);
  const auto name = shown_pool(pool.name());
  const auto emit = [&](reason::Code code) {
    auto why = make_reason(code, {}, {name});
    why.set_said(pool.problem());
    emit_event(*this, {"node", {}, {}, node.id()}, std::move(why));
  };
  if (pool.problem().empty() != before.problem().empty())
    emit(pool.problem().empty() ? reason::POOL_AVAILABLE : reason::POOL_UNAVAILABLE);
  if (pool.is_filling() != before.is_filling())
    emit(pool.is_filling() ? reason::POOL_FILLING : reason::POOL_HAS_SPACE);
}

void pool_commands::record_replica(const pb::NodePools::Replica& reported, std::uint64_t node) {
  const auto update = [&](pb::Disk& disk, std::string_view tenant, const std::string& name) {
    const auto c = std::ranges::find(*disk.mutable_copies(), node, &pb::Disk::Copy::node);
    if (disk.pool() != reported.pool() || c == disk.mutable_copies()->end()) return;
    if (const auto file = reported.file();
        level() >= rescue_level && reported.stamp() == c->stamp() && file != c->file() &&
        pb::ReplicaFile_IsValid(file) && file != pb::FILE_ACCEPTED &&
        !(file == pb::FILE_SHORTENED && c->file() == pb::FILE_ACCEPTED)) {
      c->set_file(file);
      if (has_lost_file(*c) && is_in_sync(*c))
        emit_event(
            *this, {"disk", tenant, name, node},
            make_reason(reason::REPLICA_FILE_LOST, {node, file == pb::FILE_SHORTENED ? 1U : 0U}));
    }
    const bool has_moved = c->has_move() && !reported.has_move();
    const bool has_failed = c->move().problem().empty() && !reported.move().problem().empty();
    c->clear_move();
    if (reported.has_move()) {
      c->mutable_move()->set_from(bounded(reported.move().from(), limits::name_max_bytes));
      c->mutable_move()->set_percent(std::min(reported.move().percent(), 100U));
      c->mutable_move()->set_problem(bounded(reported.move().problem(), pool_text_max_bytes));
    }
    if (!has_failed && (!has_moved || is_firmware(disk))) return;
    auto why = make_reason(has_moved ? reason::DISK_MOVED : reason::DISK_NOT_MOVED, {node},
                           {shown_pool(disk.pool())});
    why.set_said(c->move().problem());
    emit_event(*this, {"disk", tenant, name, node}, std::move(why));
  };
  if (const auto* detached = vms_and_nodes.detached_disk_of(reported.disk())) {
    auto next = *detached;
    update(*next.mutable_disk(), tenant_of_disk(next), next.disk().name());
    vms_and_nodes.put_disk(std::move(next));
  } else if (const auto vm = vms_and_nodes.owner_of(reported.disk())) {
    pb::Vm next = *vm;
    for (auto& disk : *next.mutable_disks())
      if (disk.id() == reported.disk())
        update(disk, vm->spec().tenant(),
               disk.name().empty() || is_firmware(disk) ? vm->spec().name() : disk.name());
    vms_and_nodes.put_vm(std::move(next));
  }
}

/// Lets the replica be resynchronised. While a guest may use the disks, its relay decides that.
void pool_commands::outdate_lost_replica(const std::string& id, node_id node) {
  const auto* disk = living_disk(vms_and_nodes, id);
  const auto* c = disk == nullptr ? nullptr : replica_on(disk->copies(), node);
  if (c == nullptr || !has_lost_file(*c)) return;
  const auto* detached = vms_and_nodes.detached_disk_of(id);
  const auto vm = detached != nullptr ? as_vm(*detached) : *vms_and_nodes.owner_of(id);
  if (has_idle_disks(vm, level()) && !(vm.has_suspension() && vm.node() == node.value()) &&
      has_readable_replica(vms_and_nodes.inventory(), vm))
    invalidate_replicas(*this, node, [&](const pb::Disk& d) { return d.id() == id; });
}

void pool_commands::report(const pb::NodePools& report, pb::Answer& answer) {
  const auto old = vms_and_nodes.node(node_id{report.node()});
  if (!old || old->incarnation() != report.incarnation() || !is_healthy(*old))
    return refuse(answer, errc::conflict,
                  "node " + std::to_string(report.node()) + " is not up with that incarnation");
  if (report.pools_size() > node_pools_max + 1 || report.replicas_size() > pool_report_replicas_max)
    return refuse(answer, errc::too_large, "the report lists too many pools or replicas");
  if (!report.pools().empty()) {
    pb::Node next = *old;
    for (const auto& pool : report.pools()) record_pool(pool, next);
    vms_and_nodes.put_node(std::move(next));
  }
  for (const auto& replica : report.replicas()) record_replica(replica, report.node());
  for (const auto& replica : report.replicas())
    outdate_lost_replica(replica.disk(), node_id{report.node()});
  answer.mutable_done();
}

void list_pools(const machine::tables& t, const pb::PoolList& q, const permissions& caller,
                pb::Answer& out) {
  auto& list = *out.mutable_pools();
  const auto limit = q.limit() == 0 ? pools_per_page : std::min(q.limit(), pools_per_page);
  std::uint64_t last = 0;
  t.vms_and_nodes.inventory().nodes.for_each_from(node_id{q.after()}, [&](const node_usage& n) {
    const auto id = n.id.value();
    if (id == q.after() || !can_have_pools(*n.info) || (q.node() != 0 && q.node() != id))
      return true;
    if (std::cmp_greater_equal(list.items_size(), limit)) {
      list.set_truncated(true);
      list.set_next(last);
      return false;
    }
    last = id;
    pb::Node node;
    *node.mutable_pools() = n.info->pools();
    (void)pool_entry(node, {});
    if (caller.in(everywhere) < pb::ROLE_ADMIN) redact_files(caller, node);
    for (const auto& pool : node.pools())
      if (q.name().empty() || q.name() == shown_pool(pool.name())) add_pool_item(n, pool, list);
    return true;
  });
}

}  // namespace

bool check_pool_exists(const command_context& w, const std::string& pool, pb::Answer& answer) {
  if (is_pool_known(w.vms_and_nodes.inventory(), pool)) return true;
  refuse(answer, errc::not_found, "there is no " + pool_label(pool), "see `pool list`",
         {.cause = error_cause::no_such_pool, .names = {pool}});
  return false;
}

bool check_disk_space(const command_context& w, const disk_replicas& replicas,
                      const std::string& pool, std::uint64_t bytes, pb::Answer& answer) {
  for (const auto& c : replicas) {
    const auto* n = w.vms_and_nodes.inventory().find(node_id{c.node()});
    if (n == nullptr) continue;
    const auto label = "node " + std::to_string(c.node());
    const auto size = n->capacity.in_pool(pool);
    const auto allocated = n->allocated.in_pool(pool);
    if (size == 0 && !pool.empty())
      return refuse_pool(
          answer, errc::unplaceable,
          pool_on(*n->info, pool) == nullptr
              ? label + " needs a replica of the disk, but has no " + pool_label(pool)
              : pool_label(pool) + " is unavailable on " + label,
          "see `pool list`");
    const auto needs = resources::of_disk(pool, bytes);
    if (const auto o = trash_objection(w.vms_and_nodes.inventory(), *n, needs))
      return refuse_for_trash(n->id, trash_reason(*o), w.level(), answer);
    if (size == 0 || size >= allocated + bytes || (bytes == 0 && !pool.empty())) continue;
    return refuse_pool(answer, errc::unplaceable,
                       label + " has " + size_text(size - std::min(size, allocated), w.level()) +
                           (pool.empty() ? " of disk left" : " left in " + pool_label(pool)) +
                           ", and " + size_text(bytes, w.level()) + " are needed there");
  }
  return true;
}

bool check_nodes_have_pools(const command_context& w, const pb::Vm& vm, pb::Answer& answer) {
  return std::ranges::all_of(vm.disks(), [&](const pb::Disk& disk) {
    return disk.pool().empty() || check_disk_space(w, disk.copies(), disk.pool(), 0, answer);
  });
}

void move_disks_at_start(const command_context& w, const pb::Vm& before) {
  const auto vm = w.vms_and_nodes.vm(vm_id{before.id()});
  // Saved memory belongs to the files as they are, and a migration must not wait.
  if (vm->generation() == before.generation() || vm->has_suspension() || vm->move_to() != 0 ||
      std::ranges::none_of(vm->disks(), has_unmoved_replica))
    return;
  pb::Vm next = *vm;
  next.set_pool_move_generation(next.generation());
  w.vms_and_nodes.put_vm(std::move(next));
}

bool choose_pool(const command_context& w, pb::VmSpec& spec, bool is_from_backup,
                 pb::Answer& answer) {
  if (w.level() < pools_level) return true;
  spec.clear_pool_bytes();
  spec.set_pool(stored_pool(spec.pool()));
  if (is_from_backup && !is_pool_known(w.vms_and_nodes.inventory(), spec.pool())) spec.clear_pool();
  if (spec.pool().empty()) return true;
  if (spec.backend() == pb::BACKEND_AUTO && spec.process().argv().empty())
    spec.set_backend(pb::BACKEND_QEMU);
  if (spec.backend() != pb::BACKEND_QEMU)
    return refuse_pool(answer, errc::invalid_argument, "only a QEMU VM has disks in a pool",
                       "omit --pool");
  if (spec.disk_bytes() == 0)
    return refuse_pool(answer, errc::invalid_argument,
                       "there is no disk to put into " + pool_label(spec.pool()),
                       "add --disk SIZE or --image IMAGE, or omit --pool");
  return check_pool_exists(w, spec.pool(), answer);
}

void put_disks_into_pool(const command_context& w, pb::Vm& vm) {
  if (w.level() < pools_level) return;
  for (auto& disk : *vm.mutable_disks())
    if (disk.image().empty()) disk.set_pool(vm.spec().pool());
  update_pools_in_spec(vm);
}

const rule_set& pool_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set pools{
      .commands = {{c::kPoolAddFieldNumber, pools_level, proposer::client, size_check::not_needed,
                    replica_effect::lose, data_flow::none, needs::admin_of_all,
                    run<&c::pool_add, &pool_commands::add>},
                   {c::kPoolRemoveFieldNumber, pools_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    needs::admin_of_all, run<&c::pool_remove, &pool_commands::remove>},
                   {c::kDiskMoveFieldNumber, pools_level, proposer::client, size_check::not_needed,
                    replica_effect::reshape, data_flow::within_tenant, needs::tenant_operator,
                    run<&c::disk_move, &pool_commands::move>},
                   {c::kNodePoolsFieldNumber, pools_level, proposer::node, size_check::not_needed,
                    replica_effect::lose, data_flow::none, needs::nodes_only,
                    run<&c::node_pools, &pool_commands::report>}},
      .queries = {{.field = q::kPoolListFieldNumber,
                   .needs = needs::any_role,
                   .answer = reply_filtered<&q::pool_list, list_pools>}}};
  return pools;
}

}  // namespace blixard::state
