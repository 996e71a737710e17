#include "runtime/cli/core/procedure.hpp"

#include <algorithm>
#include <functional>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

using kind = task::step::kind;

class watch_procedure final : public procedure {
 public:
  watch_procedure(const procedure_plan& plan, std::uint32_t pause_ms)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), caller_(plan.who), pause_ms_(pause_ms) {}

  task::step start(task_clock now) override {
    sent_before_run_ = sent_;
    task_.emplace(inv_, operation_id{}, timeout_ms_, caller_);
    return forward_step(task_->start(now));
  }
  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    return forward_step(task_->on_reply(r, now, which - sent_before_run_));
  }
  task::step on_timer(task_clock now) override {
    return task_ ? forward_step(task_->on_timer(now)) : start(now);
  }
  task::step on_confirmation(bool yes, task_clock now) override {
    return forward_step(task_->on_confirmation(yes, now));
  }
  std::vector<request> cleanup_requests() override {
    return task_ ? task_->cleanup_requests() : std::vector<request>{};
  }

 private:
  /// Forwards the inner task's step. When the task finishes, its result becomes a partial result of
  /// the watch.
  task::step forward_step(task::step s) {
    sent_ += s.send.size();
    if (s.what != kind::finish) return s;
    task_.reset();  // all its requests have been answered
    s.what = kind::wait;
    s.wait_ms = pause_ms_;
    return s;
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const caller caller_;
  const std::uint32_t pause_ms_;
  std::optional<task> task_;  // empty between two runs
  std::size_t sent_ = 0;
  std::size_t sent_before_run_ = 0;  // requests sent by earlier runs
};

/// Filters the lists whose queries have no tenant. An image without a tenant belongs to all.
pb::Answer only_of_tenant(pb::Answer all, std::string_view name) {
  const auto keep = [name](auto& items, auto tenant_of_item) {
    const auto is_foreign = [&](const auto& item) {
      return tenant_or_default(tenant_of_item(item)) != name;
    };
    items.erase(std::remove_if(items.begin(), items.end(), is_foreign), items.end());
  };
  if (all.has_images())
    keep(*all.mutable_images()->mutable_items(),
         [name](const pb::Image& image) -> std::string_view {
           if (image.has_source()) return image.source().tenant();
           return image.tenant().empty() ? name : image.tenant();
         });
  if (all.has_trash())
    keep(*all.mutable_trash()->mutable_items(),
         [](const pb::DeletedVm& one) -> std::string_view { return one.vm().spec().tenant(); });
  if (all.has_rules())
    keep(*all.mutable_rules()->mutable_items(), std::mem_fn(&pb::Rule::to_tenant));
  if (all.has_services())
    keep(*all.mutable_services()->mutable_items(), std::mem_fn(&pb::Service::tenant));
  return all;
}

}  // namespace

task::step finish_with(command_result r) { return {.what = kind::finish, .result = std::move(r)}; }
task::step finish_with(const error& e) { return finish_with(result_of(e)); }

task::step send_one(tl::expected<request, error> r) {
  if (!r) return finish_with(r.error());
  task::step out{.what = kind::send};
  out.send.push_back(std::move(*r));
  return out;
}

task::step procedure::on_timer(task_clock /*now*/) { return {.what = kind::send}; }
task::step procedure::on_confirmation(bool /*yes*/, task_clock /*now*/) {
  return {.what = kind::send};
}

std::vector<request> procedure::cleanup_requests() { return {}; }

std::unique_ptr<procedure> make_procedure(const procedure_plan& plan) {
  const auto& spec = *plan.inv.spec;
  if (spec.steps != nullptr) return spec.steps(plan);
  const bool several = spec.act == action::several && targets_several_vms(plan.inv).value_or(false);
  return several ? make_several(plan) : nullptr;
}

std::unique_ptr<procedure> make_watch(const procedure_plan& plan, std::uint32_t pause_ms) {
  return std::make_unique<watch_procedure>(plan, pause_ms);
}

command_result apply_list_filters(command_result r, const invocation& list) {
  if (list.spec->verb == "list" && list.has("--tenant") && r.ok() && r.answer)
    r.answer =
        std::make_shared<const pb::Answer>(only_of_tenant(*r.answer, build::tenant_of(list)));
  return r;
}

task::step pages::ask(task_clock now, std::uint32_t timeout_ms) const {
  request_context c;
  c.now_ms = now.wall_ms;
  c.timeout_ms = timeout_ms;
  if (!node_)
    return send_one(list_.and_then([&](const invocation& inv) { return inv.spec->build(inv, c); }));
  pb::Query q;
  q.mutable_vm_list()->set_concerning_node(node_.value());
  q.mutable_vm_list()->set_after(std::string{list_->value("--after").value_or("")});
  return send_one(build::make_request(frame_kind::query, q, c));
}

bool pages::take(const reply& r) {
  page_ = apply_list_filters(result_of(r), *list_);
  if (!page_.ok()) return true;
  const auto& got = *page_.answer;
  const auto next = got.nodes().next() != 0 ? std::to_string(got.nodes().next()) : got.vms().next();
  if (next.empty()) return true;
  list_->flags["--after"] = {next};
  return false;
}

task::step detached_disks::ask(const invocation& inv, task_clock now,
                               std::uint32_t timeout_ms) const {
  request_context c;
  c.now_ms = now.wall_ms;
  c.timeout_ms = timeout_ms;
  auto r = build::list_detached_disks(inv, after_, c);
  return send_one(std::move(r));
}

bool detached_disks::take(const reply& r) {
  page_ = result_of(r);
  if (!page_.ok()) return true;
  after_ = page_.answer->disks().next();
  return after_.empty();
}

}  // namespace blixard::cli
