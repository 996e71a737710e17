#include "runtime/cli/commands/data/disk_recover.hpp"

#include <algorithm>
#include <array>
#include <utility>

#include "messages/domain/disk_description.hpp"
#include "messages/domain/firmware.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/confirmation.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array recover_args{arg_spec{.name = "ID", .optional = true}};
constexpr std::array recover_flags{
    flag_spec{.name = "--all", .help = "recover every VM that is listed"},
    flag_spec{.name = "--as",
              .value = "NAME",
              .help = "give the VM or the disk this name",
              .kind = completes::name,
              .by_default = "the listed one"},
    flag_spec{.name = "--tenant",
              .value = "TENANT",
              .help = "give it to this tenant",
              .by_default = "the listed one"},
    flag_spec{.name = "--network",
              .value = "NETWORK",
              .help = "connect the VM to this network",
              .kind = completes::listed,
              .choices = "network",
              .by_default = "the listed ones"},
    yes};

result recovery_of(const std::string& id, const invocation& i, const request_context& c) {
  pb::Command command;
  auto& recover = *command.mutable_disk_recover();
  recover.set_id(id);
  recover.set_name(i.value("--as").value_or(""));
  recover.set_tenant(i.value("--tenant").value_or(""));
  recover.set_network(i.value("--network").value_or(""));
  return propose(frame_kind::command, command, c);
}

result disk_recover(const invocation& i, const request_context& c) {
  if (i.has("--all") && (!i.args.empty() || i.has("--as")))
    return refuse_flag("--all", "takes neither an ID nor --as");
  for (const auto* flag : {"--as", "--tenant", "--network"})
    if (const auto name = i.value(flag); name && !is_dns_label(*name))
      return refuse_value(flag, build::quoted(*name) + " is not a name", label_hint(*name));
  const auto id = i.args.empty() ? std::string{} : parse_disk_id(i.args[0]);
  if (!i.args.empty() && id.empty())
    return refuse(build::quoted(i.args[0]) + " is not the ID of a disk",
                  "`disk recover` lists them");
  return recovery_of(id, i, c);
}

std::string comma_list(const std::vector<std::string>& words) {
  std::string out;
  for (const auto& word : words) out += (out.empty() ? "" : ", ") + word;
  return out;
}

/// Lists what was found, asks for confirmation, and recovers one VM after the other.
class disk_recovery final : public procedure {
 public:
  explicit disk_recovery(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), who_(plan.who), op_(plan.op) {}

  task::step start(task_clock now) override {
    if (const auto checked = disk_recover(inv_, {}); !checked) return finish_with(checked.error());
    list_ = make_procedure({.inv = *list_command_, .timeout_ms = timeout_ms_, .who = who_});
    return after_listing(list_->start(now), now);
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    if (list_) return after_listing(list_->on_reply(r, now, which), now);
    if (!inv_.has("--all")) return finish_with(result_of(r));
    results_.push_back(result_of(r));
    results_.back().about = chosen_[results_.size() - 1].name;
    return recover_next(now);
  }

  task::step on_confirmation(bool is_wanted, task_clock now) override {
    return is_wanted ? recover_next(now)
                     : finish_with(make_error(errc::cancelled, "nothing was done"));
  }

 private:
  task::step after_listing(task::step listed, task_clock now) {
    if (listed.what != task::step::kind::finish || !listed.result->ok()) return listed;
    list_.reset();
    auto items = std::make_shared<disk_items>();
    items->found = listed.result->disks->found;
    // The cluster deletes or renames the other files of its own disks by itself.
    std::erase_if(items->found,
                  [](const found_row& row) { return row.is_old_replica && !row.is_foreign; });
    items->has_only_found = true;
    if (inv_.args.empty() && !inv_.has("--all")) {
      listed.result->disks = std::move(items);
      return listed;
    }
    choose_from(items->found);
    if (!may_ask(inv_) || chosen_.empty() || chosen_[0].nodes.empty()) return recover_next(now);
    return ask_about(inv_, findings());
  }

  /// The cluster explains why an ID that is not listed cannot be recovered.
  void choose_from(const std::vector<found_row>& rows) {
    const auto id = inv_.args.empty() ? "" : uuid_text(parse_disk_id(inv_.args[0]));
    for (const auto& row : rows)
      if (id.empty() ? row.is_vm && !row.is_sought && !row.is_old_replica
                     : std::ranges::count(row.ids, id) != 0)
        chosen_.push_back(row);
    if (!id.empty() && chosen_.empty()) chosen_.emplace_back();
    if (!id.empty()) chosen_.front().ids = {id};
  }

  [[nodiscard]] std::vector<std::string> findings() const {
    std::vector<std::string> out;
    for (const auto& row : chosen_) {
      const auto networks = inv_.value("--network").value_or(comma_list(row.networks));
      out.push_back(std::string{row.is_vm ? "VM " : "disk "} +
                    std::string{inv_.value("--as").value_or(row.name)} + ": tenant " +
                    std::string{inv_.value("--tenant").value_or(row.tenant)} +
                    (row.networks.empty() ? "" : ", network " + std::string{networks}) +
                    (row.nodes_up == 0 ? "; none of its replicas is on a node that is up"
                     : row.nodes_up == 1
                         ? "; only one replica was found on a node that is up, and it may "
                           "be out of date"
                         : ""));
    }
    return out;
  }

  task::step recover_next(task_clock now) {
    if (results_.size() == chosen_.size()) return finish_with(result_of_each(std::move(results_)));
    const auto op = inv_.has("--all") ? operation_id{} : op_;
    return send_one(recovery_of(
        uuid_of(chosen_[results_.size()].ids.front()), inv_,
        {.now_ms = now.wall_ms, .client = op.client, .seq = op.seq, .timeout_ms = timeout_ms_}));
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const caller who_;
  const operation_id op_;
  const tl::expected<invocation, error> list_command_ =
      parse_command(std::vector<std::string>{"disk", "list", "--limit", "1"});
  std::unique_ptr<procedure> list_;  // null once the list is complete
  std::vector<found_row> chosen_;
  std::vector<command_result> results_;
};

std::unique_ptr<procedure> make_disk_recovery(const procedure_plan& plan) {
  return std::make_unique<disk_recovery>(plan);
}

}  // namespace

void found_files::add(const pb::Node& node) {
  for (const auto& found : node.found()) {
    auto& one = by_id_[uuid_text(found.id())];
    const bool is_locked = found.is_locked() || one.newest.is_locked();
    if (one.nodes.empty() || found.described_ms() > one.newest.described_ms()) one.newest = found;
    one.newest.set_is_locked(is_locked);
    if (std::ranges::count(one.nodes, node.id()) == 0) {
      one.nodes.push_back(node.id());
      if (node.state() != pb::NODE_DOWN) ++one.nodes_up;
    }
    if (const auto vm = described_vm(found))
      by_system_disk_.emplace(uuid_text(system_disk_of(*vm)), uuid_text(found.id()));
  }
}

void found_files::mark_as_known(const disk_row& disk) {
  if (const auto one = by_id_.find(disk.id); one != by_id_.end()) {
    one->second.is_known = true;
    one->second.is_sought = disk.is_surveyed;
  }
  for (auto [at, end] = by_system_disk_.equal_range(disk.id); at != end; ++at) {
    auto& found = by_id_[at->second].newest;
    if (const auto vm = described_vm(found); vm && uuid_text(system_disk_of(*vm)) == disk.id)
      found = without_its_vm(found, *vm);
  }
}

/// Files of a VM that its newest description does not list are disks of their own.
std::vector<found_row> found_files::rows() const {
  std::vector<const file*> newest_first;
  newest_first.reserve(by_id_.size());
  for (const auto& [id, one] : by_id_) newest_first.push_back(&one);
  std::ranges::stable_sort(newest_first, std::greater{},
                           [](const file* one) { return one->newest.described_ms(); });
  std::vector<found_row> out;
  std::map<std::string, std::size_t> row_of_disk;  // by the UUID of its VM, followed by its own id
  for (const auto* one : newest_first) {
    const auto& found = one->newest;
    const auto vm = described_vm(found);
    const auto known = vm ? row_of_disk.find(vm->uuid() + found.id()) : row_of_disk.end();
    const auto at = known == row_of_disk.end() ? out.size() : known->second;
    if (at == out.size()) {
      out.push_back({.name = found.name(), .tenant = found.tenant(), .is_vm = vm.has_value()});
      for (const auto& nic : (vm ? *vm : pb::Vm::default_instance()).nics())
        out.back().networks.push_back(nic.network());
      for (const auto& disk : (vm ? *vm : pb::Vm::default_instance()).disks())
        row_of_disk.try_emplace(vm->uuid() + disk.id(), at);
      out.back().nodes = one->nodes;
      out.back().nodes_up = one->nodes_up;
    }
    auto& row = out[at];
    row.ids.push_back(uuid_text(found.id()));
    row.bytes += found.bytes();
    row.is_locked = row.is_locked || found.is_locked();
    row.is_foreign = row.is_foreign || found.is_foreign();
    row.is_sought = row.is_sought || one->is_sought;
    row.is_old_replica = row.is_old_replica || (one->is_known && !one->is_sought);
  }
  std::ranges::stable_sort(out, {}, [](auto& row) { return std::tie(row.tenant, row.name); });
  return out;
}

std::string found_text(const std::vector<found_row>& rows, const node_names& names) {
  if (rows.empty()) return "nothing to recover\n";
  text_table table({"ID", "FOUND", "TENANT", "NETWORKS", ">SIZE", "NODES"});
  for (const auto& row : rows) {
    std::vector<std::string> nodes;
    nodes.reserve(row.nodes.size());
    for (const auto node : row.nodes) nodes.push_back(names.of(node));
    table.add({row.ids.front(),
               (row.is_vm ? "VM " : "disk ") + row.name +
                   (row.is_old_replica  ? " (another copy)"
                    : row.is_sought     ? " (missing in the cluster)"
                    : row.nodes_up == 0 ? " (node down)"
                    : row.is_locked     ? " (in use)"
                                        : ""),
               dash_if(row.tenant.empty(), row.tenant),
               dash_if(row.networks.empty(), printable(comma_list(row.networks))),
               format_size(row.bytes), comma_list(nodes)});
  }
  auto out = table.str();
  out += "'disk recover ID' recreates a VM, or adopts a disk, from these files\n";
  if (std::ranges::any_of(rows, &found_row::is_old_replica))
    out += "'disk delete ID' deletes another copy of a disk, so that its node can get a replica\n";
  return out;
}

json found_json(const std::vector<found_row>& rows) {
  json out = json::array();
  for (const auto& row : rows)
    out.push_back({{"id", row.ids.front()},
                   {"what", row.is_vm ? "vm" : "disk"},
                   {"name", row.name},
                   {"tenant", row.tenant},
                   {"networks", row.networks},
                   {"disks", row.ids},
                   {"bytes", row.bytes},
                   {"nodes", row.nodes},
                   {"in_use", row.is_locked}});
  return out;
}

command_spec disk_recover_command() {
  return {
      "disk",
      "recover",
      recover_args,
      recover_flags,
      "list disks that the cluster does not know, or recreate a VM from them",
      "disk recover --all",
      contract::log_entry(
          destroys("With an ID or --all, the cluster takes the files over, and overwrites older "
                   "replicas that turn up later. The VMs must not run anywhere else.")
              .with("ID|--all")
              .asked(asking::with_plan),
          "Vm|Disk|FoundDisks|EachVm"),
      action::request,
      disk_recover,
      make_disk_recovery};
}

}  // namespace blixard::cli
