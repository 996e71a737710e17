// The commands `diff`, `apply` and `export` (README.md).
//
//   files ─► read the cluster ─► plan ─► dry run ─► [show ─► ask ─► dry run again ─► carry out]
#include <algorithm>
#include <array>
#include <map>

#include "messages/domain/objects.hpp"
#include "messages/limits.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/stacks/create_only.hpp"
#include "runtime/cli/commands/stacks/object_plan.hpp"
#include "runtime/cli/commands/stacks/object_settings.hpp"
#include "runtime/cli/commands/stacks/plan_runner.hpp"
#include "runtime/cli/commands/stacks/stack_views.hpp"
#include "runtime/cli/commands/vm/first_boot.hpp"
#include "runtime/cli/core/braces.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/cli/core/tenant_names.hpp"

namespace blixard::cli {
namespace {

constexpr std::array stack_path_arg{
    arg_spec{.name = "PATH", .kind = completes::file, .optional = true, .several = true}};

constexpr std::array<flag_spec, 9> stack_flags_with(flag_spec mode, flag_spec last) {
  return {
      {{.name = "--prune", .help = "delete the stack's objects that the files no longer declare"},
       {.name = "--adopt", .help = "take over declared objects that belong to no stack"},
       {.name = "--adopt-from",
        .value = "STACK",
        .help = "take over declared objects that belong to this other stack"},
       {.name = "--replace",
        .value = "VM",
        .help =
            "create this VM again if it cannot be changed in place; the old one goes to the trash",
        .repeated = true},
       {.name = "--delete-data", .help = "also delete disks that the trash cannot keep"},
       {.name = "--restart",
        .help = "restart VMs whose changes need it, one VM of an anti-affinity group at a time"},
       {.name = document_flag,
        .value = "FILE",
        .help = "local file with the whole stack, instead of PATH; it cannot refer to other "
                "files or to variables",
        .kind = completes::file},
       mode,
       last}};
}
constexpr auto stack_diff_flags =
    stack_flags_with({.name = "--compare",
                      .help = "only list the differences, without checking that they can be "
                              "applied; the viewer role is enough"},
                     {.name = "--exit-code",
                      .help = "exit with code 9 if there are changes",
                      .offered = offered_in::terminals});
constexpr auto stack_apply_flags =
    stack_flags_with({.name = "--create-only", .help = "fail if any declared object exists"}, yes);
constexpr std::array stack_export_flags{
    flag_spec{.name = "--tenant",
              .value = "T",
              .help = "export only this tenant, with the networks and images that it uses",
              .kind = completes::name},
    flag_spec{.name = "--stack",
              .value = "NAME",
              .help = "export only this stack, as NAME or TENANT/NAME",
              .kind = completes::name},
    flag_spec{.name = "--vm", .value = "VM", .help = "export only this VM", .kind = completes::vm},
    flag_spec{.name = "--object",
              .value = "KIND/NAME",
              .help = "export only this object, such as disk/data or network/lab"},
    flag_spec{.name = "--format",
              .value = "FORMAT",
              .help = "format of the file; in json, each key has the schema's x-type",
              .kind = completes::choice,
              .choices = "yaml|json",
              .by_default = "yaml"}};

constexpr std::uint32_t stack_read_timeout_ms = 60'000;

tl::expected<stack_input, error> stack_named_by(const invocation& i) {
  const auto document = i.value(document_flag);
  if (i.args.empty() == !document)
    return build::refuse(i.spec->name() + " needs either a PATH or --document",
                         "such as " + std::string{i.spec->example});
  if (!document) return read_local_stack(i.args);
  const bool is_inline = i.texts.contains(*document);
  return text_of_file(i, document_flag, *document).map([&](std::string text) {
    return stack_input{{{is_inline ? "document" : *document, std::move(text)}}};
  });
}

/// A plain NAME is for the operators of all tenants, and the others get TENANT/NAME. But existing
/// objects keep the name that they have.
void resolve_stack_name(stack_definition& stack, const cluster_objects& cluster) {
  if (stack.stack.empty()) return;
  const auto plain = stack.stack.substr(stack.stack.find('/') + 1);
  const auto prefixed = stack.tenant + "/" + plain;
  const bool is_global = cluster.role_in("*") >= pb::ROLE_OPERATOR;
  if (stack.names_tenant ? stack.tenant != default_tenant : is_global) return;
  const auto is_in_use = [&](const std::string& name) {
    return std::ranges::any_of(stack.objects, [&](const declared_object& one) {
      const auto* found = cluster.find(one.id);
      return found != nullptr && found->meta.stack() == name;
    });
  };
  if (!is_global && is_in_use(plain)) stack.former_name = plain;
  stack.stack = is_global && (is_in_use(plain) || !is_in_use(prefixed)) ? plain : prefixed;
}

/// Another tenant's image or policy is no concern of a stack that does not own it.
void choose_objects_of(const stack_definition& stack, cluster_objects& cluster) {
  std::map<object_id, std::string> owners;
  for (const auto& one : stack.objects)
    if (one.id.kind == pb::ObjectRef::IMAGE || one.id.kind == pb::ObjectRef::POLICY)
      owners[one.id] = one.is->values.contains("tenant")
                           ? value_in(one.is->values, "tenant")
                           : section_of(one.id.kind).key("tenant")->by_default;
  cluster.choose_namesakes([&](const object_id& id, const existing_object& object) {
    const auto wanted = owners.find(id);
    if (wanted == owners.end())
      return stack.owns(object.meta) ? namesake_rank::meant : namesake_rank::possible;
    if (object.owner == wanted->second) return namesake_rank::meant;
    const bool is_in_the_way = object.owner == "*" || wanted->second == "*";
    return is_in_the_way || (!stack.stack.empty() && stack.owns(object.meta))
               ? namesake_rank::possible
               : namesake_rank::unrelated;
  });
}

tl::expected<plan_options, error> plan_options_of(const invocation& i,
                                                  const stack_definition& stack) {
  plan_options out{.prune = i.has("--prune"),
                   .adopt = i.has("--adopt"),
                   .adopt_from = i.value("--adopt-from").value_or(""),
                   .restart = i.has("--restart"),
                   .deletes_data = i.has("--delete-data"),
                   .compares = i.has("--compare")};
  for (const char* mode : {"--compare", "--create-only"})
    for (const char* flag : {"--prune", "--adopt", "--adopt-from", "--replace"})
      if (i.has(mode) && i.has(flag))
        return build::refuse(std::string{mode} + " cannot be combined with " + flag);
  for (const auto& word : i.values("--replace")) {
    const auto names = expand_braces(word);
    if (!names || out.replace.size() > stack_objects_max)
      return build::refuse_value("--replace", build::quoted(word) + " is not the name of a VM");
    for (const auto& name : *names) {
      const std::string own{tenant_in(name)};
      out.replace.insert({pb::ObjectRef::VM, own.empty() ? stack.tenant : own,
                          own.empty() ? name : name.substr(own.size() + 1)});
    }
  }
  return out;
}

/// Adds --now to the request of a `vm delete`. Protobuf merges messages that follow each other.
void bypass_trash(request& deletion) {
  pb::Command more;
  more.mutable_vm_action()->set_now(true);
  deletion.body = slice::copy_of(std::string{deletion.body.text()} + more.SerializeAsString());
}

/// Runs `diff` and `apply`.
class stack_procedure final : public procedure {
 public:
  explicit stack_procedure(const procedure_plan& plan)
      : inv_(plan.inv),
        asks_(plan.who == caller::person && !plan.inv.has("--yes")),
        read_timeout_ms_(plan.timeout_ms),
        patience_ms_(plan.inv.has("--timeout") ? std::optional{plan.timeout_ms} : std::nullopt) {
    if (inv_.has("--create-only")) creations_.emplace(stack_, cluster_, plan.op.client);
  }

  task::step start(task_clock /*now*/) override {
    if (asks_ && inv_.spec->verb == "apply" && std::ranges::count(inv_.args, "-") != 0)
      return finish_with(make_error(errc::invalid_argument,
                                    "apply cannot ask while it reads standard input", "add --yes"));
    const auto ok = stack_named_by(inv_).and_then([&](stack_input read) {
      input_ = std::move(read);
      return parse_input({});
    });
    if (!ok) return finish_with(ok.error());
    return counted(cluster_.start(read_timeout_ms_, &stack_));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    if (runner_) return ended(runner_->on_reply(r, now, which - runner_offset_), now);
    if (plan_) return on_dry_run(result_of(r), now);
    if (is_checking_creations_) return after_check(creations_->on_reply(result_of(r), now), now);
    if (auto next = cluster_.on_reply(r, which)) return counted(std::move(*next));
    const auto& roles = cluster_.caller().grants();
    if (!stack_.names_tenant && roles.size() == 1 && is_dns_label(roles[0].tenant()) &&
        roles[0].tenant() != default_tenant)
      if (const auto ok = parse_input(roles[0].tenant()); !ok) return finish_with(ok.error());
    resolve_stack_name(stack_, cluster_);
    choose_objects_of(stack_, cluster_);
    return after_check(creations_ ? creations_->start(now) : std::nullopt, now);
  }

  task::step on_timer(task_clock now) override {
    if (runner_) return ended(runner_->on_timer(now), now);
    if (plan_ && !asks_) return carry_out(now);
    if (plan_) return {.what = task::step::kind::ask, .question = question()};
    auto made = planner_->proceed();
    if (!made) return finish_with(made.error());
    plan_ = std::move(*made);
    if (!plan_) return {.what = task::step::kind::wait};
    if (options_.compares) return finish_diff();
    if (creations_) creations_->identify(*plan_);
    return dry_run();
  }

  /// However quick the answer, another dry run finds what has changed meanwhile, before
  /// anything is touched.
  task::step on_confirmation(bool yes_given, task_clock /*now*/) override {
    if (!yes_given) return finish_with(make_error(errc::cancelled, "nothing was changed"));
    is_confirmed_ = true;
    return dry_run();
  }

  [[nodiscard]] std::string background_hint() const override {
    return runner_ ? runner_->background_hint() : std::string{};
  }

 private:
  build::checked parse_input(std::string_view implied_tenant) {
    auto stack =
        parse_stack(input_.sources, input_.local ? &*input_.local : nullptr, implied_tenant);
    if (stack && stack->objects.empty() && inv_.has("--exit-code"))
      return build::refuse("the files declare nothing", "check the path, and the files' content");
    auto options = stack.and_then([&](const auto& read) { return plan_options_of(inv_, read); });
    if (!options) return tl::unexpected(options.error());
    stack_ = std::move(*stack);
    stack_.notes.insert(stack_.notes.end(), input_.notes.begin(), input_.notes.end());
    options_ = std::move(*options);
    return {};
  }

  /// Takes the next step of the check for --create-only, or begins to plan if there is none.
  task::step after_check(std::optional<task::step> next, task_clock now) {
    is_checking_creations_ = next.has_value();
    if (next) return counted(std::move(*next));
    planner_.emplace(stack_, cluster_, options_);
    return on_timer(now);
  }

  task::step counted(task::step next) {
    requests_ += next.send.size();
    return next;
  }

  /// Even an empty dry run is sent, so that `diff` requires the role that `apply` does.
  task::step dry_run() {
    pb::Query query;
    auto& commands = *query.mutable_trials()->mutable_commands();
    tried_.clear();
    for (auto& [stage, steps] : plan_->stages)
      for (auto& step : steps)
        if (const auto why = untried_.find(step.about);
            why != untried_.end() && (step.starts_vm || cluster_.find(step.about) == nullptr)) {
          add_plan_warning(plan_->summary, step.about,
                           "it is left as it is: " + why->second.message);
        } else if (!step.trial.empty()) {
          *commands.Add() = step.trial;
          tried_.push_back(&step);
        }
    if (constexpr auto bytes_max = limits::frame_max_bytes - limits::MiB;
        query.ByteSizeLong() > bytes_max)
      return finish_with(make_error(errc::too_large,
                                    "the changes have more than " + format_size(bytes_max),
                                    "apply the stack in parts"));
    return counted(send_one(
        build::make_request(frame_kind::query, query,
                            {.timeout_ms = std::max(read_timeout_ms_, stack_read_timeout_ms)})));
  }

  [[nodiscard]] std::string outcome_text() const {
    return running_.stages.empty() ? "; nothing was changed" : "; no VM was changed";
  }

  [[nodiscard]] static bool lacks_room(errc why) {
    return why == errc::unplaceable || why == errc::quota_exceeded;
  }

  [[nodiscard]] name_list changed_objects(object_kind kind, pb::Plan::Action action) const {
    name_list out;
    for (const auto& change : plan_->summary.changes())
      if (const auto& object = change.object(); object.kind() == kind && change.action() == action)
        out.add(object_id{kind, object.tenant(), object.name()}.label());
    return out;
  }

  /// Refuses to delete a VM for good without consent, or before a new VM that may be its
  /// replacement works. A VM that --replace names cannot wait, because the new one needs its name.
  [[nodiscard]] build::checked check_loss_of_data(const plan_step& step) const {
    const auto what = step.about.label() +
                      ": deleting it would destroy its data, because the trash is off or short of "
                      "room";
    if (!options_.deletes_data)
      return build::refuse(what + outcome_text(), "--delete-data deletes it anyway",
                           errc::invalid_state);
    const auto first = plan_->stages.find({plan_phase::delete_first});
    if (first == plan_->stages.end() ||
        std::ranges::count(first->second, step.about, &plan_step::about) == 0 ||
        plan_->summary.changes(step.change).action() != pb::Plan::DELETE)
      return {};
    const auto created = changed_objects(pb::ObjectRef::VM, pb::Plan::CREATE);
    if (created.empty()) return {};
    return build::refuse(
        what + ", and it would have to go before " + created.text() + outcome_text(),
        "to give up its data, run `" +
            command_about("vm delete", step.about.tenant, step.about.name) + " --now` first",
        errc::invalid_state);
  }

  [[nodiscard]] error dry_run_error(const command_result& got) const {
    if (!got.answer || !got.answer->has_trials()) return got.failure;
    const auto& id = tried_.at(static_cast<std::size_t>(got.answer->trials().items_size()))->about;
    auto why = got.failure;
    if (got.answer->has_other_revision())
      why = make_error(errc::conflict, "it has changed since the plan was made",
                       "run the command again");
    why.message = cluster_.nodes().in(why.message) + outcome_text();
    if (!id.tenant.empty()) why.hint = hint_for_tenant(why.hint, id);
    if (const auto disks = changed_objects(pb::ObjectRef::DISK, pb::Plan::DELETE);
        !disks.empty() && lacks_room(why.code))
      why.hint +=
          (why.hint.empty() ? "" : "; ") + disks.text() +
          " cannot be undeleted, and would be deleted last: `disk delete DISK` frees the space";
    const auto declared = std::ranges::find(stack_.objects, id, &declared_object::id);
    if (declared != stack_.objects.end()) return declared->is->locate(id, std::move(why));
    why.message.insert(0, printable(id.label()) + ": ");
    return why;
  }

  [[nodiscard]] static std::string hint_for_tenant(const std::string& hint, const object_id& id) {
    const auto about = command_for("vm show", {pb::ObjectRef::VM, id.tenant, id.name}, {});
    return hint_of(make_error(errc::ok, {}, hint), about ? &*about : nullptr);
  }

  /// Changes of access must not wait for a VM that cannot start. A new VM only stops a plan that
  /// takes nothing away.
  [[nodiscard]] bool may_leave_untried(const plan_step& step, errc why) const {
    const bool is_new = cluster_.find(step.about) == nullptr;
    if (step.about.kind != pb::ObjectRef::VM || !(is_new ? lacks_room(why) : step.starts_vm))
      return false;
    return std::ranges::any_of(plan_->summary.changes(), [&](const pb::Plan::Change& change) {
      const auto kind = change.object().kind();
      return (kind == pb::ObjectRef::RULE || kind == pb::ObjectRef::GRANT) &&
             (!is_new || change.action() != pb::Plan::CREATE);
    });
  }

  /// Each VM that fails costs three dry runs, so after many failures no VM is started or created.
  void leave_untried(const object_id& vm, const error& why) {
    constexpr std::size_t failures_max = 20;
    untried_.emplace(vm, why);
    if (untried_.size() < failures_max) return;
    for (const auto* step : tried_)
      if (step->about.kind == pb::ObjectRef::VM &&
          (step->starts_vm || cluster_.find(step->about) == nullptr))
        untried_.emplace(step->about, make_error(errc::cancelled, "too many others cannot start"));
  }

  /// Tries the next way of making room. If none helps, begins again without the VM that fails.
  task::step on_failed_dry_run(const command_result& got) {
    const bool is_first_plan = !is_confirmed_ && got.answer && got.answer->has_trials() &&
                               !got.answer->has_other_revision();
    if (!is_first_plan || got.failure.code == errc::permission_denied)
      return finish_with(dry_run_error(got));
    const auto& step = *tried_.at(static_cast<std::size_t>(got.answer->trials().items_size()));
    if (options_.deletes_first) {
      if (!may_leave_untried(step, got.failure.code)) return finish_with(dry_run_error(got));
      leave_untried(step.about, got.failure);
      options_.makes_room = options_.deletes_first = false;
    } else {
      options_.deletes_first = std::exchange(options_.makes_room, true);
    }
    plan_.reset();
    planner_.emplace(stack_, cluster_, options_);
    return {.what = task::step::kind::wait};
  }

  task::step on_dry_run(const command_result& got, task_clock now) {
    if (!got.ok()) return failed_ ? give_up_rest(dry_run_error(got)) : on_failed_dry_run(got);
    consequences_ = got.answer->consequences();
    for (std::size_t i = 0; const auto& result : got.answer->trials().items()) {
      auto& step = *tried_.at(i++);
      auto& change = *plan_->summary.mutable_changes(step.change);
      if (const auto ok = result.loses_data() ? check_loss_of_data(step) : build::checked{}; !ok)
        return finish_with(ok.error());
      if (result.loses_data()) bypass_trash(*step.send);
      if (pb::Answer shown; shown.ParseFromString(result.answer())) {
        for (const auto& text : shown.warnings())
          add_plan_warning(plan_->summary, step.about, text);
        for (const auto& text : object_warnings(shown)) add_plan_warning(plan_->summary, text);
      }
      change.set_deletes_data(change.deletes_data() || result.loses_data());
      if (step.about.kind != pb::ObjectRef::VM ||
          (change.action() != pb::Plan::CREATE && change.action() != pb::Plan::REPLACE))
        continue;
      change.set_node(result.node());
      change.set_node_name(cluster_.nodes().of(result.node()));
    }
    if (inv_.spec->verb == "diff") return finish_diff();
    if (is_confirmed_ || plan_->summary.changes().empty()) return carry_out(now);
    return {.what = task::step::kind::wait, .result = result_with(pb::Plan::PREVIEW)};
  }

  [[nodiscard]] std::string question() const {
    std::string out;
    for (const auto* sentences : {&consequences_.stops(), &consequences_.destroys()})
      for (const auto& sentence : *sentences) out += printable(sentence) + "\n";
    return out + "Apply these changes?";
  }

  task::step finish_diff() {
    plan_->summary.set_fails_check(!plan_->summary.changes().empty() && inv_.has("--exit-code"));
    return finish_with(result_with(pb::Plan::PLANNED));
  }

  /// The size of a new image is known only after its download, so the rest is then tried again.
  task::step carry_out(task_clock now) {
    auto& stages = plan_->stages;
    const bool downloads = stages.contains({plan_phase::images});
    running_.stages.clear();
    while (!stages.empty() && (!downloads || stages.begin()->first.phase <= plan_phase::images))
      running_.stages.insert(stages.extract(stages.begin()));
    is_confirmed_ = true;
    runner_offset_ = requests_;
    if (!failed_) {
      failed_.emplace(stack_, plan_->summary);
      plan_->summary.set_warnings_shown(static_cast<std::uint32_t>(plan_->summary.warnings_size()));
    }
    runner_.emplace(running_, plan_->summary, *failed_, patience_ms_);
    // These fail before the first step, so that nothing is stopped or deleted for their sake.
    for (auto& [vm, why] : std::exchange(untried_, {}))
      if (why.code == errc::cancelled)
        runner_->leave_out({.about = vm}, pb::Plan::Change::SKIPPED);
      else
        runner_->fail({.about = vm}, std::move(why));
    return ended(runner_->start(now), now);
  }

  task::step ended(task::step next, task_clock now) {
    if (next.what != task::step::kind::finish) return counted(std::move(next));
    runner_.reset();
    if (!failure_ && !next.result->ok()) failure_ = next.result->failure;
    if (plan_->stages.empty()) return finish_applying();
    return failure_ ? carry_out(now) : dry_run();
  }

  /// The dry run after the downloads has failed.
  task::step give_up_rest(error why) {
    plan_->summary.add_failures(why.message);
    failure_ = std::move(why);
    for (const auto& [stage, steps] : plan_->stages)
      for (const auto& step : steps)
        if (step.change >= 0)
          plan_->summary.mutable_changes(step.change)->set_outcome(pb::Plan::Change::SKIPPED);
    return finish_applying();
  }

  task::step finish_applying() {
    for (auto& change : *plan_->summary.mutable_changes())
      if (change.outcome() == pb::Plan::Change::NOT_TRIED)
        change.set_outcome(pb::Plan::Change::DONE);
    auto end = result_with(failure_ ? pb::Plan::PARTLY_APPLIED : pb::Plan::APPLIED);
    if (failure_) end.failure = *failure_;
    return finish_with(std::move(end));
  }

  [[nodiscard]] command_result result_with(pb::Plan::Status status) const {
    auto answer = std::make_shared<pb::Answer>();
    *answer->mutable_plan() = plan_->summary;
    answer->mutable_plan()->set_status(status);
    if (status == pb::Plan::PLANNED || status == pb::Plan::PREVIEW)
      *answer->mutable_consequences() = consequences_;
    const auto& warnings = plan_->summary.warnings();
    return {.answer = std::move(answer), .warnings = {warnings.begin(), warnings.end()}};
  }

  const invocation inv_;
  const bool asks_;
  const std::uint32_t read_timeout_ms_;
  const std::optional<std::uint32_t> patience_ms_;
  stack_input input_;
  stack_definition stack_;
  plan_options options_;
  cluster_objects cluster_;
  std::optional<create_only> creations_;
  bool is_checking_creations_ = false;
  std::optional<stack_planner> planner_;
  std::optional<stack_plan> plan_;
  pb::Consequences consequences_;       // of the last dry run
  std::vector<plan_step*> tried_;       // the steps of the dry run
  stack_plan running_;                  // the stages that have been handed to the runner
  std::optional<failed_steps> failed_;  // set once the first stage has begun
  std::optional<error> failure_;
  std::map<object_id, error> untried_;  // VMs that cannot start, and why
  std::optional<plan_runner> runner_;
  std::size_t requests_ = 0;
  std::size_t runner_offset_ = 0;  // the number of the runner's first request
  bool is_confirmed_ = false;
};

/// Counts the objects of each stack. The answer lists them as keys, with the count as the version.
class stack_listing final : public procedure {
 public:
  explicit stack_listing(const procedure_plan& plan) : timeout_ms_(plan.timeout_ms) {}

  task::step start(task_clock /*now*/) override { return cluster_.start(timeout_ms_); }
  task::step on_reply(const reply& r, task_clock /*now*/, std::size_t which) override {
    if (auto next = cluster_.on_reply(r, which)) return std::move(*next);
    std::map<std::string, std::uint64_t> counts;
    for (const auto& [id, object] : cluster_.all())
      if (!object.meta.stack().empty()) ++counts[object.meta.stack()];
    auto answer = std::make_shared<pb::Answer>();
    auto& items = *answer->mutable_kv_items();
    for (const auto& [name, count] : counts) {
      auto& item = *items.add_items();
      item.set_key(name);
      item.set_version(count);
    }
    return finish_with(command_result{.answer = std::move(answer)});
  }

 private:
  const std::uint32_t timeout_ms_;
  cluster_objects cluster_;
};

std::string stack_list_text(const pb::KvItems& stacks) {
  text_table table({"STACK", ">OBJECTS"});
  for (const auto& one : stacks.items()) table.add({one.key(), std::to_string(one.version())});
  return table.empty() ? "no stacks\n" : table.str();
}

json stack_list_json(const pb::KvItems& stacks) {
  return list_json("stacks", stacks.items(), [](const pb::KvItem& one) {
    return json{{"name", one.key()}, {"objects", one.version()}};
  });
}

/// Returns the object that --vm or --object names, if any.
tl::expected<std::optional<object_id>, error> object_selected_by(const invocation& i) {
  if (int{i.has("--vm")} + int{i.has("--object")} + int{i.has("--stack")} > 1)
    return build::refuse("use only one of --vm, --object and --stack");
  const auto text = i.has("--vm") ? "vm/" + *i.value("--vm") : i.value("--object");
  if (!text) return std::nullopt;
  std::string kinds;
  for (const auto& of : sections()) {
    if (const auto prefix = std::string{of.noun()} + "/"; text->starts_with(prefix))
      return object_id{of.kind, of.is_per_tenant ? build::tenant_of(i) : "",
                       text->substr(prefix.size())};
    kinds.append(kinds.empty() ? "" : ", ").append(of.noun());
  }
  return build::refuse_value("--object", build::quoted(*text) + " is not KIND/NAME",
                             "KIND is one of " + kinds);
}

class export_procedure final : public procedure {
 public:
  explicit export_procedure(const procedure_plan& plan)
      : filter_{plan.inv.value("--tenant").value_or(""), plan.inv.value("--stack").value_or("")},
        inv_(plan.inv),
        timeout_ms_(plan.timeout_ms) {
    if (!filter_.stack.empty() && !filter_.tenant.empty() && tenant_in(filter_.stack).empty())
      filter_.stack = shown_name(filter_.tenant, filter_.stack);
  }

  task::step start(task_clock /*now*/) override {
    const auto object = object_selected_by(inv_);
    if (!object) return finish_with(object.error());
    filter_.object = *object;
    return cluster_.start(timeout_ms_);
  }

  task::step on_reply(const reply& r, task_clock /*now*/, std::size_t which) override {
    if (auto next = cluster_.on_reply(r, which)) return std::move(*next);
    const std::string tenant_name{tenant_or_default(filter_.tenant)};
    const auto others = cluster_.choose_namesakes([&](const auto&, const existing_object& object) {
      const bool is_meant = filter_.stack.empty() ? object.owner == tenant_name
                                                  : object.meta.stack() == filter_.stack;
      if (is_meant) return namesake_rank::meant;
      return filter_.object && !filter_.tenant.empty() && object.owner != "*"
                 ? namesake_rank::unrelated
                 : namesake_rank::possible;
    });
    if (const auto& id = filter_.object; id && cluster_.find(*id) == nullptr)
      return finish_with(
          make_error(errc::not_found,
                     "there is no " + (id->kind == pb::ObjectRef::VM
                                           ? "VM " + build::quoted(shown_name(id->tenant, id->name))
                                           : printable(id->label()))));
    std::set<std::string> stacks;
    for (const auto& [id, object] : cluster_.all()) stacks.insert(object.meta.stack());
    // The stacks of a user of the tenant "default" have that prefix.
    if (const auto own = tenant_name + "/" + filter_.stack;
        !stacks.contains(filter_.stack) && stacks.contains(own))
      filter_.stack = own;
    if (filter_.stack.empty() || stacks.contains(filter_.stack)) {
      auto file = export_stack(cluster_, filter_, inv_.value("--format") == "json");
      auto end = finish_with(result_of_text(std::move(file.text)));
      for (const auto& text : file.omissions) end.note += (end.note.empty() ? "" : "; ") + text;
      if (filter_.tenant.empty() && filter_.stack.empty() && !filter_.object)
        for (const auto& id : others)
          end.note += (end.note.empty() ? "" : "; ") + id.label() +
                      " is omitted, because another tenant has that name too: use --tenant";
      if (filter_.tenant.empty() || filter_.tenant == default_tenant || !file.is_empty) return end;
      return finish_with(make_error(errc::not_found, "tenant " + build::quoted(filter_.tenant) +
                                                         " has no objects that you can see"));
    }
    name_list known;
    for (const auto& name : stacks)
      if (!name.empty()) known.add(name);
    return finish_with(make_error(errc::not_found,
                                  "there is no stack " + build::quoted(filter_.stack),
                                  known.empty() ? "" : "the stacks are " + known.text()));
  }

 private:
  export_filter filter_;
  const invocation inv_;
  const std::uint32_t timeout_ms_;
  cluster_objects cluster_;
};

template <class Procedure>
std::unique_ptr<procedure> make_stack_procedure(const procedure_plan& plan) {
  return std::make_unique<Procedure>(plan);
}

/// The procedures send the requests. This one only tells whether the command changes anything.
template <frame_kind Kind>
build::result stack_request(const invocation& /*i*/, const request_context& c) {
  pb::Query query;
  query.mutable_trials();
  return build::make_request(Kind, query, c);
}

}  // namespace

const resource& stack_resource() {
  static const resource all{
      .commands =
          {{"", "diff", stack_path_arg, stack_diff_flags,
            "show what applying the stack's files would change", "diff shop.yaml",
            contract::change(harmless, "Plan"), action::request, stack_request<frame_kind::query>,
            make_stack_procedure<stack_procedure>},
           {"", "apply", stack_path_arg, stack_apply_flags,
            "make the cluster match the stack's files", "apply shop.yaml --prune",
            contract::change(
                destroys(
                    "The plan can stop guests, and with --prune or --replace it deletes objects.")
                    .asked(asking::with_plan),
                "Plan"),
            action::request, stack_request<frame_kind::command>,
            make_stack_procedure<stack_procedure>},
           {"", "export", no_args, stack_export_flags,
            "print the cluster's objects as a stack file", "export --tenant shop",
            contract::read("Export"), action::request, stack_request<frame_kind::query>,
            make_stack_procedure<export_procedure>},
           {"stack", "list", no_args, no_flags, "list the stacks that have been applied",
            "stack list", contract::read("StackList"), action::request,
            stack_request<frame_kind::query>, make_stack_procedure<stack_listing>}},
      .views = {
          plain_view<&pb::Answer::plan, stack_plan_text, plan_json>(pb::Answer::kPlanFieldNumber),
          plain_view<&pb::Answer::kv_items, stack_list_text, stack_list_json>(
              pb::Answer::kKvItemsFieldNumber)}};
  return all;
}

}  // namespace blixard::cli
