// `vm set`: changes the given settings. The client then waits briefly for the node to apply the
// changes to the running VM, so that the output can list those that remain for the next start.
//
//   [vm show] ─► vm set ─► [poll until the node has applied it]
#include <algorithm>

#include "messages/domain/vm_pending.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/cli/commands/vm/first_boot.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/commands/vm/vm_flags.hpp"
#include "runtime/cli/commands/vm/vm_network.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::uint32_t change_poll_ms = 200;
constexpr std::uint32_t change_polls_max = 15;

/// Adds the field's number to the request's list of replaced fields, if there is a list for it.
void mark_replaced(const model::field_path& path, pb::VmSet& set) {
  const auto outer = path.outer->number();
  auto* numbers = !path.is_nested()                            ? set.mutable_fields()
                  : outer == pb::VmSpec::kPlacementFieldNumber ? set.mutable_placement()
                  : outer == pb::VmSpec::kFirstBootFieldNumber ? set.mutable_first_boot()
                                                               : nullptr;
  const auto number = static_cast<std::uint32_t>(path.field->number());
  if (numbers != nullptr && std::ranges::find(*numbers, number) == numbers->end())
    numbers->Add(number);
}

/// Adds to the request which fields the given flags replace, and which list items they remove.
checked mark_changes(const invocation& i, pb::VmSet& set) {
  auto& removed = *set.mutable_without();
  for (const auto& setting : model::vm_settings()) {
    if (auto ok = parse_removals(i, setting, removed); !ok) return ok;
    if (!i.has(setting.clear.flag) && !(i.has(setting.flag) && setting.is_replaced_by_number()))
      continue;
    mark_replaced(setting.path(), set);
    for (const auto& field : setting.reset_fields()) mark_replaced(field, set);
  }
  set.set_replaces_env(i.has("--no-environment"));
  if (i.has("--restart")) mark_replaced(model::field_path{"restart"}, set);
  // An empty value removes the setting. The placeholder "any" removes whatever value the VM has.
  if (i.value("--kernel") == "") removed.mutable_qemu()->set_kernel("any");
  if (i.value("--append") == "") removed.mutable_qemu()->set_append("any");
  // Remove the previous constraints on the labels that --require names.
  for (const auto& c : set.spec().placement().constraints())
    removed.mutable_placement()->add_constraints()->set_key(c.key());
  if (removed.ByteSizeLong() == 0) set.clear_without();
  return {};
}

/// Builds the change request. It holds the given values, and the numbers of the fields that are
/// replaced rather than merged (runtime/state/rules/vm/vm_changes.cpp).
tl::expected<pb::VmSet, error> build_vm_set(const invocation& i) {
  pb::VmSet set;
  auto& spec = *set.mutable_spec();
  const auto ok =
      check_vm(i).and_then([&] { return fill_spec(i, spec, spec_kind::change); }).and_then([&] {
        return mark_changes(i, set);
      });
  if (!ok) return tl::unexpected(ok.error());
  set.set_renew_keys(i.has("--renew-keys"));
  set.set_reset_variables(i.has("--reset-variables"));
  spec.clear_backend();
  set.set_disk_bytes(spec.disk_bytes());
  spec.clear_disk_bytes();
  set.set_name(i.args[0]);
  set.set_tenant(tenant_of(i));
  return set;
}

bool has_changes(const pb::VmSet& set) {
  return set.spec().ByteSizeLong() != 0 || !set.fields().empty() || set.has_without() ||
         set.renew_keys() || set.reset_variables() || !set.placement().empty() ||
         !set.first_boot().empty() || set.replaces_env() || set.disk_bytes() != 0;
}

class vm_update final : public procedure {
 public:
  explicit vm_update(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), op_(plan.op) {}

  task::step start(task_clock now) override {
    if (!changes_guest_settings(inv_) && !has_cloud_init_file(inv_)) return set(now);
    auto built = build_vm_set(inv_);
    if (!built) return finish_with(built.error());
    request_ = std::move(*built);
    stage_ = stage::find_vm;
    return show();
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    switch (stage_) {
      case stage::find_vm:
        if (!got.ok()) return finish_with(std::move(got));
        before_ = got.answer->vm();
        if (const auto ok = check_cloud_init_files(inv_, request_.spec(), before_.spec()); !ok)
          return finish_with(ok.error());
        return set(now);
      case stage::set:
        if (!got.ok()) return finish_with(std::move(got));
        return poll(std::move(got));
      case stage::poll:
        if (!got.ok()) return end();  // only the poll failed; the change was made
        return poll(std::move(got));
    }
    return finish_with(std::move(got));
  }

  task::step on_timer(task_clock /*now*/) override { return show(); }

 private:
  enum class stage : std::uint8_t { find_vm, set, poll };

  [[nodiscard]] request_context context(task_clock now) const {
    request_context c;
    c.now_ms = now.wall_ms;
    c.client = op_.client;
    c.seq = op_.seq;
    c.timeout_ms = timeout_ms_;
    return c;
  }

  task::step set(task_clock now) {
    stage_ = stage::set;
    if (!request_.has_spec()) return send_one(inv_.spec->build(inv_, context(now)));
    pb::Command command;
    *command.mutable_vm_set() = request_;
    return send_one(propose(frame_kind::command, command, context(now)));
  }

  /// Polls until the node has reported which changes it could apply to the running VM, or the poll
  /// limit is reached.
  task::step poll(command_result got) {
    update_result_ = std::move(got);
    if (!is_being_applied(update_result_.answer->vm()) || ++polls_ > change_polls_max) return end();
    stage_ = stage::poll;
    return {.what = task::step::kind::wait, .wait_ms = change_poll_ms};
  }

  task::step end() {
    const auto note = changes_guest_settings(inv_)
                          ? guest_settings_note(inv_, before_, update_result_.answer->vm())
                          : std::string{};
    auto last = finish_with(std::move(update_result_));
    last.note = note;
    return last;
  }

  [[nodiscard]] task::step show() const {
    pb::Query q;
    q.mutable_vm_show()->set_tenant(tenant_of(inv_));
    q.mutable_vm_show()->set_name(inv_.args[0]);
    request_context c;
    c.timeout_ms = timeout_ms_;
    return send_one(make_request(frame_kind::query, q, c));
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const operation_id op_;
  stage stage_ = stage::set;
  pb::Vm before_;      // only if it is needed
  pb::VmSet request_;  // likewise; a file such as a pipe can be read only once
  command_result update_result_;
  std::uint32_t polls_ = 0;
};

}  // namespace

result build::vm_set(const invocation& i, const request_context& c) {
  const auto set = build_vm_set(i);
  if (!set) return tl::unexpected(set.error());
  if (!has_changes(*set))
    return refuse("vm set needs at least one setting to change",
                  "such as --memory 2G; see `help vm set`");
  pb::Command command;
  *command.mutable_vm_set() = *set;
  return propose(frame_kind::command, command, c);
}

std::unique_ptr<procedure> make_vm_update(const procedure_plan& plan) {
  if (!is_vm_batch(plan.inv)) return std::make_unique<vm_update>(plan);
  // Invalid flags are reported once, and not for every VM.
  auto one = plan.inv;
  one.flags.erase(std::string{selector_flag(one)});
  one.args = {"any"};
  if (vm_set(one, {})) return make_several(plan);
  return std::make_unique<vm_update>(procedure_plan{one, plan.timeout_ms});
}

}  // namespace blixard::cli
