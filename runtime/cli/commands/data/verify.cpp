// `disk verify`: starts a comparison of a disk's replicas, polls until it ends, and formats the
// result.
#include <algorithm>
#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/saved_blocks.hpp"
#include "messages/domain/verification.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/data_safety.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/describe/repair_advice.hpp"

namespace blixard::cli {
namespace {

constexpr std::uint64_t block_bytes = std::uint64_t{64} * 1024;

std::string blocks_text(std::uint64_t n) {
  return std::to_string(n) + (n == 1 ? " block" : " blocks") + " of 64K";
}

/// Describes the result for one replica, such as "node 2 is identical to node 1" or "node 2 differs
/// from node 1 in 3 blocks of 64K, ...".
std::string finding_text(const pb::Verified& found, const pb::Verified::Copy& c,
                         const node_names& names) {
  const bool is_earlier = c.earlier_ms() != 0;
  const auto from = "node " + names.of(is_earlier ? c.earlier_node() : found.node());
  std::string out = "node " + names.of(c.node());
  if (!is_flawed(c) && c.unsettled() != 0)
    return out + " is identical to " + from + " except in " + blocks_text(c.unsettled()) +
           " that the guest was writing when it was killed; the next start settles those";
  if (!is_flawed(c))
    return out + " is identical to " + from +
           (found.unreadable() == 0 ? "" : " in all other blocks");
  if (c.differing() != 0) {
    out += " differs from " + from + " in " + (c.more() ? "at least " : "") +
           blocks_text(c.differing());
    if (found.disks_size() == 1)
      out += ", starting at byte " + std::to_string(c.first_block() * block_bytes);
  }
  if (c.unreadable() != 0)
    out += (c.differing() != 0 ? ", and" : "") +
           (" has read errors in " + blocks_text(c.unreadable()));
  if (c.damaged() != 0)
    out += "; node " + names.of(c.node()) + " is damaged in " + blocks_text(c.damaged());
  if (c.intact() != 0) out += "; " + from + " is damaged in " + blocks_text(c.intact());
  if (is_earlier)
    return out + ", detected " + format_utc(c.earlier_ms()) +
           "; the replica was not in sync for the latest comparison";
  if (c.repaired() && c.intact() != 0) return out + "; repaired";
  if (!c.repaired() && c.damaged() + c.intact() != 0) return out;
  return out +
         (c.repaired() ? "; repaired with the data from " + from : "; nothing was overwritten");
}

void add_judgement(const pb::Verified& found, const node_names& names,
                   std::vector<std::string>& to) {
  const auto& judged = found.judged();
  const auto node = "node " + names.of(found.node());
  const auto add = [&to](std::uint64_t blocks, const std::string& text) {
    if (blocks != 0) to.push_back("in " + blocks_text(blocks) + ", " + text);
  };
  if (found.copies().empty() && !needs_attention(found)) to.push_back(node + " shows no damage");
  add(judged.by_majority(), "the majority has decided");
  add(judged.by_default(), "there was no evidence, so the VM's " + node + " has won");
  add(judged.need_choice(), "the evidence does not show which replica is right");
  add(judged.need_stop(), "the VM's own replica can be overwritten only while the VM is stopped");
  if (judged.lost() != 0)
    to.insert(to.begin(),
              "all replicas that were compared are damaged in " + blocks_text(judged.lost()));
}

/// Returns one sentence for each replica's result.
std::vector<std::string> findings_of(const pb::NamedDisk& disk, const node_names& names) {
  const auto& found = disk.verified();
  std::vector<std::string> out;
  if (found.unreadable() != 0)
    out.push_back("node " + names.of(found.node()) + " has read errors in " +
                  blocks_text(found.unreadable()));
  if (found.rewritten() != 0)
    out.push_back("node " + names.of(found.node()) + " had read errors in " +
                  blocks_text(found.rewritten()) + "; repaired");
  for (const auto& c : found.copies()) out.push_back(finding_text(found, c, names));
  for (const auto& c : disk.disk().copies())
    if (c.node() != found.node() &&
        std::ranges::find(found.copies(), c.node(), &pb::Verified::Copy::node) ==
            found.copies().end())
      out.push_back("node " + names.of(c.node()) +
                    " was not compared: it had no usable replica then");
  add_judgement(found, names, out);
  return out;
}

std::string verify_progress_text(const pb::NamedDisk& disk) {
  const auto& replicas = disk.disk().copies();
  if (std::ranges::count_if(replicas, [](const auto& c) { return is_in_sync(c); }) < 2 &&
      !disk.verifying().may_be_alone())
    return "waiting until another replica is in sync";
  if (!disk.verifying().begun()) return "waiting for the node that compares them";
  return std::to_string(disk.verifying().percent()) + " %";
}

/// Explains why a repair leaves blocks alone, if a node has no room to save them.
std::string saving_limit_hint(const pb::Disk& disk, const node_names& names) {
  constexpr std::uint64_t block_bytes = 64 * limits::KiB;
  std::map<std::uint64_t, std::pair<int, std::uint64_t>> used;  // sets and bytes, by node
  for (const auto* set : saved_sets_of(disk))
    if (auto& [sets, bytes] = used[set->node()];
        ++sets == saved_sets_max || (bytes += set->blocks() * block_bytes) >= saved_max_bytes)
      return "node " + names.of(set->node()) +
             " cannot save more blocks, so it overwrites only proven damage until you delete "
             "disks/" +
             uuid_text(disk.id()) + "/overwritten.* in its data directory; ";
  return {};
}

std::string repair_hint(const pb::NamedDisk& disk, const node_names& names) {
  const auto tenant = tenant_of_disk(disk);
  const auto prefix = tenant == default_tenant ? "" : tenant + "/";
  const describe::namer namer = [&names](std::uint64_t node) { return names.of(node); };
  const auto& found = disk.verified();
  const bool has_guest = !disk.vm().empty() && (disk.open() || found.judged().need_stop() != 0);
  auto out = saving_limit_hint(disk.disk(), names) +
             describe::advice_sentence(
                 describe::repair_advice({disk.disk(), found, prefix + disk.disk().name(),
                                          has_guest ? prefix + disk.vm() : ""},
                                         namer),
                 namer);
  const auto is_undecided = [](const auto& c) { return c.differing() > c.damaged() + c.intact(); };
  if (found.judged().need_choice() + found.judged().need_stop() != 0 ||
      std::ranges::none_of(found.copies(), is_undecided))
    return out;
  return "without evidence, a repair keeps the data on the VM's node, which was node " +
         names.of(found.node()) +
         (found.has_judged() ? ", unless you add --from NODE"
                             : ", so first migrate the VM with --cold if another one is right") +
         "; " + out;
}

class verification final : public procedure {
 public:
  explicit verification(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), op_(plan.op) {}

  task::step start(task_clock now) override {
    deadline_ = deadline(now, timeout_ms_);
    return send_one(build::disk_verify(
        inv_,
        {.now_ms = now.wall_ms, .client = op_.client, .seq = op_.seq, .timeout_ms = timeout_ms_}));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    const bool has_disk = got.ok() && got.answer->disks().items_size() == 1;
    if (!has_disk) {
      // A leader election may be in progress.
      const bool is_final = got.ok() || got.failure.code == errc::not_found ||
                            got.failure.code == errc::permission_denied ||
                            got.failure.code == errc::unauthenticated;
      if (id_ == 0 || is_final || ++failures_ > failures_max) return finish_with(std::move(got));
      return wait(now, {});
    }
    failures_ = 0;
    const auto& disk = got.answer->disks().items(0);
    if (id_ == 0) id_ = disk.verifying().id();
    name_ = disk.disk().name();
    if (disk.verified().id() >= id_) return finish_with(fail_if_damaged(got));
    if (!disk.has_verifying())
      return finish_with(
          make_error(errc::cancelled, "the comparison ended without a result",
                     "the comparison was aborted, or the disk was attached or detached"));
    return wait(now, "comparing the replicas of " + name_ + ": " + verify_progress_text(disk));
  }

  task::step on_timer(task_clock now) override {
    pb::Query query;
    query.mutable_disk_show()->set_tenant(build::tenant_of(inv_));
    query.mutable_disk_show()->set_name(name_);
    return send_one(
        build::read_request(query, inv_, {.now_ms = now.wall_ms, .timeout_ms = poll_timeout_ms}));
  }

  [[nodiscard]] std::string background_hint() const override {
    if (id_ == 0) return {};
    return "the comparison continues: `" +
           command_about("disk show", build::tenant_of(inv_), name_) + "` reports the result";
  }

 private:
  static constexpr std::uint32_t poll_interval_ms = 500;
  static constexpr std::uint32_t poll_timeout_ms = 5'000;
  static constexpr int failures_max = 20;  // consecutive failed polls

  /// Waits for the next poll. A comparison takes longer with a larger disk, so only an explicit
  /// --timeout ends the wait.
  [[nodiscard]] task::step wait(task_clock now, std::string progress) const {
    if (inv_.has("--timeout") && deadline_.passed(now))
      return finish_with(make_error(errc::timeout, "timed out", background_hint()));
    return {.what = task::step::kind::wait,
            .wait_ms = poll_interval_ms,
            .progress = std::move(progress)};
  }

  /// Turns a difference into an error, so that scripts can detect it from the exit code.
  [[nodiscard]] command_result fail_if_damaged(command_result r) const {
    const auto& disk = r.answer->disks().items(0);
    if (!needs_attention(disk.verified())) return r;
    std::string all;
    for (const auto& line : findings_of(disk, inv_.names()))
      all += (all.empty() ? "" : ". ") + line;
    r.failure = make_error(errc::conflict, std::move(all), repair_hint(disk, inv_.names()));
    if (inv_.has("--from") && !disk.verified().has_judged())
      r.failure.hint = "the VM's guard is too old for --from: stop the VM, and repeat the command";
    return r;
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const operation_id op_;
  deadline deadline_;
  std::uint64_t id_ = 0;  // pb::Verifying.id; 0 until the command is answered
  std::string name_;      // the disk's name
  int failures_ = 0;
};

}  // namespace

build::result build::disk_verify(const invocation& i, const request_context& c) {
  if (auto ok = check_vm(i); !ok) return tl::unexpected(ok.error());
  if (i.has("--abort") && i.has("--repair"))
    return refuse("--repair and --abort cannot be combined");
  pb::Command command;
  auto& verify = *command.mutable_disk_verify();
  verify.set_tenant(tenant_of(i));
  verify.set_name(i.args[0]);
  verify.set_repair(i.has("--repair"));
  if (const auto from = i.value("--from")) {
    const auto node = node_number(*from);
    if (!node) return at_flag("--from", node.error());
    if (!i.has("--repair")) return refuse_flag("--from", "needs --repair");
    verify.set_from(*node);
  }
  verify.set_abort(i.has("--abort"));
  return propose(frame_kind::command, command, c);
}

std::unique_ptr<procedure> make_verify(const procedure_plan& plan) {
  if (plan.who != caller::person || plan.inv.has("--no-wait") || plan.inv.has("--abort"))
    return nullptr;
  return std::make_unique<verification>(plan);
}

std::string verify_text(const pb::NamedDisk& disk, const node_names& names) {
  std::string out;
  if (disk.has_verifying())
    out += "comparing replicas since " + format_utc(disk.verifying().since_ms()) + ": " +
           verify_progress_text(disk) + "\n";
  if (!disk.has_verified())
    return out.empty() && disk.disk().copies_size() > 1 && !disk.vm().empty()
               ? "the replicas have not been compared yet\n"
               : out;
  out += "compared " + format_utc(disk.verified().time_ms()) + ":\n";
  for (const auto& line : findings_of(disk, names)) out += "  " + line + "\n";
  if (disk.disk().differs() && !needs_attention(disk.verified()))
    out += "but damage is on record that this comparison has not seen\n";
  if (needs_attention(disk.verified(), disk.disk()) || disk.disk().differs())
    out += "fix: " + repair_hint(disk, names) + "\n";
  if (disk.disk().differs()) out += "until then, no replica that may be the good one is removed\n";
  return out;
}

void add_verify_json(const pb::NamedDisk& disk, json& to) {
  const auto& running = disk.verifying();
  const auto& found = disk.verified();
  to["verifying"] = !disk.has_verifying()
                        ? json(nullptr)
                        : json{{"id", running.id()},
                               {"since_ms", running.since_ms()},
                               {"by", running.by()},
                               {"percent", running.percent()},
                               {"repair", running.repair_from() != 0 ||
                                              (running.repairs_damage() && !running.scheduled())}};
  json replicas = json::array();
  for (const auto& c : found.copies())
    replicas.push_back({{"node", c.node()},
                        {"differing_blocks", c.differing()},
                        {"damaged_blocks", c.damaged()},
                        {"intact_blocks", c.intact()},
                        {"unsettled_blocks", c.unsettled()},
                        {"more", c.more()},
                        {"unreadable_blocks", c.unreadable()},
                        {"repaired", c.repaired()},
                        {"found_ms", c.earlier_ms() != 0 ? c.earlier_ms() : found.time_ms()}});
  to["verified"] = !disk.has_verified()
                       ? json(nullptr)
                       : json{{"id", found.id()},
                              {"time_ms", found.time_ms()},
                              {"ok", !needs_attention(found)},
                              {"node", found.node()},
                              {"unreadable_blocks", found.unreadable()},
                              {"rewritten_blocks", found.rewritten()},
                              {"blocks_by_majority", found.judged().by_majority()},
                              {"blocks_by_default", found.judged().by_default()},
                              {"blocks_needing_choice", found.judged().need_choice()},
                              {"blocks_needing_stop", found.judged().need_stop()},
                              {"lost_blocks", found.judged().lost()},
                              {"copies", std::move(replicas)}};
}

}  // namespace blixard::cli
