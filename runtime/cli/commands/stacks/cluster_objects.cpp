// See cluster_objects.hpp.
#include "runtime/cli/commands/stacks/cluster_objects.hpp"

#include <array>

#include "messages/domain/firmware.hpp"
#include "messages/domain/objects.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/cli/commands/stacks/object_settings.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {
namespace {

/// A larger stack reads all VMs, so that each request stays small.
constexpr std::size_t filter_names_max = 2000;

pb::VmList::Stack vm_filter_for(const stack_definition& stack) {
  pb::VmList::Stack out;
  out.set_name(stack.stack.substr(stack.stack.find('/') + 1));
  for (const auto& one : stack.objects) {
    if (one.id.kind != pb::ObjectRef::VM && one.id.kind != pb::ObjectRef::DISK) continue;
    out.add_objects(one.id.name);
    if (const auto vm = one.is->values.find("vm"); vm != one.is->values.end())
      for (const auto& name : vm->second) out.add_objects(name);
  }
  return out;
}

/// Returns the cursor of the answer's list, which is empty on the last page.
std::string next_page_of(const pb::Answer& a) {
  return a.vms().next() + a.disks().next() + a.images().next() + a.networks().next() +
         a.rules().next() + a.services().next() + a.quotas().next() + a.access().next();
}

/// Returns the query's request, such as its pb::VmList.
google::protobuf::Message& request_in(pb::Query& query, int field) {
  return *pb::Query::GetReflection()->MutableMessage(
      &query, pb::Query::descriptor()->FindFieldByNumber(field));
}

}  // namespace

task::step cluster_objects::start(std::uint32_t timeout_ms, const stack_definition* only_for) {
  using q = pb::Query;
  timeout_ms_ = timeout_ms;
  task::step out{.what = task::step::kind::send};
  for (const auto field :
       {q::kNodeList, q::kVmList, q::kDiskList, q::kImageList, q::kNetworkList, q::kRuleList,
        q::kServiceList, q::kPolicyList, q::kQuotaList, q::kAccessList, q::kWhoami}) {
    pb::Query query;
    request_in(query, field);
    if (query.has_node_list()) query.mutable_node_list()->set_names(true);
    if (query.has_policy_list()) query.mutable_policy_list()->set_omits_count(true);
    if (query.has_vm_list() && only_for != nullptr && only_for->objects.size() <= filter_names_max)
      *query.mutable_vm_list()->mutable_stack() = vm_filter_for(*only_for);
    ask(query, out);
  }
  return out;
}

void cluster_objects::ask(const pb::Query& query, task::step& out) {
  queries_.push_back(query);
  out.send.push_back(build::make_request(frame_kind::query, query, {.timeout_ms = timeout_ms_}));
}

std::optional<task::step> cluster_objects::on_reply(const reply& r, std::size_t which) {
  auto got = result_of(r);
  if (!got.ok()) return finish_with(got.failure);
  task::step out{.what = task::step::kind::send};
  if (got.answer->has_nodes()) nodes_ = node_names{got};
  if (got.answer->has_caller()) caller_ = got.answer->caller();
  add_page(*pages_.emplace_back(got.answer));
  if (all_.size() > items_max)
    return finish_with(make_error(
        errc::too_large, "the cluster has more than " + std::to_string(items_max) + " objects"));
  if (const auto next = next_page_of(*got.answer); !next.empty()) {
    auto query = queries_.at(which);
    auto& list = request_in(query, query.q_case());
    list.GetReflection()->SetString(&list, list.GetDescriptor()->FindFieldByName("after"), next);
    ask(query, out);
  }
  return ++answered_ == queries_.size() ? std::nullopt : std::optional{std::move(out)};
}

template <class Object>
existing_object& cluster_objects::add(object_id id, const Object& object) {
  return all_[std::move(id)] = {meta_of(object), [&object] { return settings_of(object); }};
}

void cluster_objects::add_vm(const pb::Vm& vm) {
  const auto& spec = vm.spec();
  if (vm.has_test()) return;
  add({pb::ObjectRef::VM, spec.tenant(), spec.name()}, vm).vm = &vm;
  for (const auto& disk : vm.disks()) {
    if (disk.name().empty() || is_firmware(disk)) continue;
    auto& added = add({pb::ObjectRef::DISK, spec.tenant(), disk.name()}, disk);
    added.vm = &vm;
    added.values = [&disk, &spec] {
      auto out = settings_of(disk);
      if (!disk.leaving()) out["vm"] = {spec.name()};
      return out;
    };
  }
}

void cluster_objects::add_page(const pb::Answer& page) {
  using ref = pb::ObjectRef;
  for (const auto& vm : page.vms().vms()) add_vm(vm);
  for (const auto& one : page.disks().items())
    add({ref::DISK, tenant_of_disk(one), one.disk().name()}, one.disk()).values = [&one] {
      auto out = settings_of(one.disk());
      if (!one.waits_for().empty()) out["vm"] = {one.waits_for()};
      if (one.copies() != 0) out["replicas"] = {std::to_string(one.copies())};
      return out;
    };
  for (const auto& one : page.images().items()) {
    images_[one.name()] = &one;
    if (one.has_source() || one.passing()) continue;
    auto& added = add({ref::IMAGE, {}, one.name()}, one);
    added.owner = one.tenant().empty() ? "*" : one.tenant();
    added.image = &one;
    namesakes_.emplace(object_id{ref::IMAGE, {}, one.name()}, added);
  }
  for (const auto& one : page.networks().items()) add({ref::NETWORK, {}, one.name()}, one);
  for (const auto& one : page.rules().items()) add({ref::RULE, one.to_tenant(), one.name()}, one);
  for (const auto& one : page.services().items())
    add({ref::SERVICE, one.tenant(), one.name()}, one);
  for (const auto& one : page.policies().items()) {
    auto& added = add({ref::POLICY, {}, one.name()}, one);
    added.owner = one.tenant();
    added.lacks_secrets = one.lacks_secrets();
    namesakes_.emplace(object_id{ref::POLICY, {}, one.name()}, added);
  }
  for (const auto& one : page.quotas().items()) add({ref::QUOTA, {}, one.tenant()}, one);
  for (const auto& user : page.access().items())
    for (const auto& grant : user.grants()) add({ref::GRANT, grant.tenant(), user.name()}, grant);
}

std::vector<object_id> cluster_objects::choose_namesakes(
    const std::function<namesake_rank(const object_id&, const existing_object&)>& rank_of) {
  std::vector<object_id> others;
  for (const auto& [id, object] : namesakes_) all_.erase(id);
  for (const auto rank : {namesake_rank::meant, namesake_rank::possible})
    for (const auto& [id, object] : namesakes_)
      if (rank_of(id, object) == rank && !all_.emplace(id, object).second)
        others.push_back({id.kind, object.owner, id.name});
  return others;
}

const existing_object* cluster_objects::find(const object_id& id) const {
  const auto found = all_.find(id);
  return found == all_.end() ? nullptr : &found->second;
}

pb::Role cluster_objects::role_in(std::string_view tenant) const {
  auto out = caller_.grants().empty() ? pb::ROLE_ADMIN : pb::ROLE_NONE;  // a cluster without users
  for (const auto& grant : caller_.grants())
    if (grant.tenant() == tenant || grant.tenant() == "*") out = std::max(out, grant.role());
  return out;
}

const pb::Image* cluster_objects::image(const std::string& name) const {
  const auto found = images_.find(name);
  return found == images_.end() ? nullptr : found->second;
}

}  // namespace blixard::cli
