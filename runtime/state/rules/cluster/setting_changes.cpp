// See setting_changes.hpp.
#include "runtime/state/rules/cluster/setting_changes.hpp"

#include <algorithm>
#include <array>
#include <string>
#include <vector>

#include "messages/domain/vm_pending.hpp"
#include "runtime/describe/text.hpp"
#include "runtime/model/spec_fields.hpp"
#include "runtime/state/rules/access/sso.hpp"
#include "runtime/state/rules/cluster/notifications.hpp"
#include "runtime/state/rules/cluster/settings.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

using google::protobuf::FieldDescriptor;
using google::protobuf::Message;

template <class Of>
const FieldDescriptor* field_of(int number) {
  return Of::descriptor()->FindFieldByNumber(number);
}

bool is_secret_field(const FieldDescriptor* field) {
  static const std::array secrets{field_of<pb::ProcessImage>(pb::ProcessImage::kEnvFieldNumber),
                                  field_of<pb::FirstBoot>(pb::FirstBoot::kPasswordHashFieldNumber),
                                  field_of<pb::Notifier>(pb::Notifier::kUrlFieldNumber),
                                  field_of<pb::Notifier>(pb::Notifier::kSecretFieldNumber),
                                  field_of<pb::Notifier>(pb::Notifier::kCaFieldNumber),
                                  field_of<pb::Sso>(pb::Sso::kClientSecretFieldNumber),
                                  field_of<pb::Sso>(pb::Sso::kCliClientSecretFieldNumber)};
  return field->type() == FieldDescriptor::TYPE_BYTES || std::ranges::count(secrets, field) != 0;
}

/// Turns ROLE_VIEWER into "viewer". A prefix is removed only if the first value has it too.
std::string enum_text(const google::protobuf::EnumValueDescriptor& value) {
  std::string out = value.name();
  const auto prefix = out.substr(0, out.find('_') + 1);
  if (value.type()->value(0)->name().starts_with(prefix)) out.erase(0, prefix.size());
  for (char& c : out)
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  return out;
}

/// Formats a field that is not a message. `at` is the position in a repeated field.
std::string scalar_text(const Message& m, const FieldDescriptor* f, int at) {
  const auto& r = *m.GetReflection();
  const bool many = f->is_repeated();
  switch (f->cpp_type()) {
    case FieldDescriptor::CPPTYPE_UINT32:
      return std::to_string(many ? r.GetRepeatedUInt32(m, f, at) : r.GetUInt32(m, f));
    case FieldDescriptor::CPPTYPE_UINT64:
      return std::to_string(many ? r.GetRepeatedUInt64(m, f, at) : r.GetUInt64(m, f));
    case FieldDescriptor::CPPTYPE_INT64:
      return std::to_string(many ? r.GetRepeatedInt64(m, f, at) : r.GetInt64(m, f));
    case FieldDescriptor::CPPTYPE_BOOL:
      return (many ? r.GetRepeatedBool(m, f, at) : r.GetBool(m, f)) ? "true" : "false";
    case FieldDescriptor::CPPTYPE_ENUM: {
      const int number = many ? r.GetRepeatedEnumValue(m, f, at) : r.GetEnumValue(m, f);
      const auto* known = f->enum_type()->FindValueByNumber(number);
      return known != nullptr ? enum_text(*known) : std::to_string(number);
    }
    case FieldDescriptor::CPPTYPE_STRING:
      return many ? r.GetRepeatedString(m, f, at) : r.GetString(m, f);
    default:
      return {};
  }
}

std::string field_text(const Message& m, const FieldDescriptor* f, bool shows_secrets);

/// Formats an item of a list: "app=web" for a label, and otherwise "host=80 guest=8080".
std::string item_text(const Message& item, bool shows_secrets) {
  if (item.GetDescriptor() == pb::Label::descriptor()) {
    const auto& label = static_cast<const pb::Label&>(item);
    return label.key() + "=" + label.value();
  }
  std::vector<const FieldDescriptor*> fields;
  item.GetReflection()->ListFields(item, &fields);
  std::string out;
  for (const auto* f : fields)
    if ((shows_secrets || !is_secret_field(f)) && f->message_type() != pb::ObjectMeta::descriptor())
      out += (out.empty() ? "" : " ") + f->name() + "=" + field_text(item, f, shows_secrets);
  return out;
}

std::string field_text(const Message& m, const FieldDescriptor* f, bool shows_secrets) {
  const auto& r = *m.GetReflection();
  const bool is_message = f->cpp_type() == FieldDescriptor::CPPTYPE_MESSAGE;
  if (!f->is_repeated()) {
    if (f->has_presence() && !r.HasField(m, f)) return {};
    return is_message ? item_text(r.GetMessage(m, f), shows_secrets) : scalar_text(m, f, 0);
  }
  std::string out;
  for (int i = 0; i < r.FieldSize(m, f); ++i)
    out +=
        (i == 0 ? "" : ", ") + (is_message ? item_text(r.GetRepeatedMessage(m, f, i), shows_secrets)
                                           : scalar_text(m, f, i));
  return out;
}

void add_changes_under(const std::string& path, const Message& before, const Message& after,
                       pb::Event& out) {
  const auto& r = *before.GetReflection();
  for (const auto* f : model::fields_that_may_differ(before, after)) {
    if (out.changes_size() >= changes_per_event_max) return;
    if (f->message_type() == pb::ObjectMeta::descriptor()) continue;
    if (f->cpp_type() == FieldDescriptor::CPPTYPE_MESSAGE && !f->is_repeated()) {
      add_changes_under(path + f->name() + ".", r.GetMessage(before, f), r.GetMessage(after, f),
                        out);
      continue;
    }
    if (field_text(before, f, true) == field_text(after, f, true)) continue;
    auto& change = *out.add_changes();
    change.set_setting(path + f->name());
    change.set_is_secret(is_secret_field(f));
    if (change.is_secret()) continue;
    change.set_before(describe::bounded(field_text(before, f, false), changed_value_max_bytes));
    change.set_after(describe::bounded(field_text(after, f, false), changed_value_max_bytes));
  }
}

/// Returns a copy of the row without its key, which is field 1. A missing row counts as empty.
template <class Row>
std::unique_ptr<Message> settings_in(const Row* row, int last_setting = INT32_MAX) {
  auto out = row != nullptr ? std::make_unique<Row>(*row) : std::make_unique<Row>();
  const auto& fields = *Row::descriptor();
  for (int i = 0; i < fields.field_count(); ++i)
    if (const auto* f = fields.field(i); f->number() == 1 || f->number() > last_setting)
      Row::GetReflection()->ClearField(out.get(), f);
  return out;
}

std::unique_ptr<Message> notifier_settings_of(const machine::tables& t, const std::string& name) {
  auto out = settings_in(std::get<notifier_table>(t.all).find(name));
  const auto& fields = *pb::Notifier::descriptor();
  for (int i = 0; i < fields.field_count(); ++i)
    if (!is_notifier_setting(fields.field(i)->number()))
      pb::Notifier::GetReflection()->ClearField(out.get(), fields.field(i));
  return out;
}

std::unique_ptr<Message> vm_settings_of(const fleet& all, const pb::VmSet& set) {
  const auto vm = all.vm(tenant_or_default(set.tenant()), set.name());
  if (!vm) return std::make_unique<pb::VmSpec>();
  if (!vm->has_next() && !vm->outgrown()) return std::make_unique<pb::VmSpec>(vm->spec());
  return std::make_unique<pb::VmSpec>(with_start_spec(*vm).spec());
}

std::unique_ptr<Message> disk_settings_of(const fleet& all, const pb::DiskSet& set) {
  auto out = std::make_unique<pb::DiskSet>();
  const auto take = [&](const pb::Disk& disk) {
    out->set_bytes(disk.bytes());
    *out->mutable_io() = disk.io();
  };
  const auto tenant = tenant_or_default(set.tenant());
  if (const auto* detached = all.detached_disks().find(disk_key(tenant, set.name())))
    take(detached->disk());
  else if (const auto vm = all.vm_with_disk(tenant, set.name()))
    for (const auto& disk : vm->disks())
      if (disk.name() == set.name() || (disk.name().empty() && vm->spec().name() == set.name()))
        take(disk);
  return out;
}

/// The event is visible in one tenant, so it must not show the user's roles in others.
std::unique_ptr<Message> grants_of(const machine::tables& t, const pb::AccessSet& set) {
  const auto* row = std::get<access_table>(t.all).find(set.name());
  if (set.tenant().empty()) return settings_in(row);
  auto out = std::make_unique<pb::Access::Grant>();
  if (row != nullptr)
    for (const auto& grant : row->grants())
      if (grant.tenant() == set.tenant()) *out = grant;
  out->clear_tenant();
  return out;
}

}  // namespace

std::unique_ptr<Message> settings_changed_by(const machine::tables& t, const pb::Command& c) {
  using cmd = pb::Command;
  switch (c.op_case()) {
    case cmd::kVmSet:
      return vm_settings_of(t.vms_and_nodes, c.vm_set());
    case cmd::kDiskSet:
      return disk_settings_of(t.vms_and_nodes, c.disk_set());
    case cmd::kAccessSet:
      return grants_of(t, c.access_set());
    case cmd::kClusterSet:
      return std::make_unique<pb::ClusterSettings>(settings_in_effect(t));
    case cmd::kSsoSet:
      return settings_in(sso_settings(t), pb::Sso::kRevisionFieldNumber - 1);
    case cmd::kNotifySet:
      return notifier_settings_of(t, c.notify_set().name());
    case cmd::kQuotaSet:
      return settings_in(std::get<quota_table>(t.all).find(c.quota_set().quota().tenant()));
    case cmd::kQuotaDelete:
      return settings_in(std::get<quota_table>(t.all).find(c.quota_delete()));
    case cmd::kNetworkSet:
      return settings_in(std::get<network_table>(t.all).find(c.network_set().network().name()));
    case cmd::kServiceSet:
      return settings_in(std::get<service_table>(t.all).find(
          std::string{tenant_or_default(c.service_set().tenant())} + "/" + c.service_set().name()));
    case cmd::kPolicySet:
      return settings_in(
          find_policy(t, c.policy_set().policy().name(), c.tenant(), t.caller_permissions)
              .value_or(nullptr),
          pb::Policy::kCreatedMsFieldNumber - 1);
    default:
      return nullptr;
  }
}

void add_changes(const Message& before, const Message& after, pb::Event& out) {
  add_changes_under({}, before, after, out);
}

}  // namespace blixard::state
