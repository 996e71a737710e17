// See event_record.hpp. Events are encoded directly into the event table's open page. Building
// Protobuf messages first would make a small command about 10% more expensive.
#include "runtime/state/rules/cluster/event_record.hpp"

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>
#include <string_view>
#include <utility>

#include "messages/domain/levels.hpp"
#include "runtime/describe/events.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/rules/cluster/clock.hpp"
#include "runtime/state/rules/cluster/command_events.hpp"
#include "runtime/state/rules/cluster/events.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t event_name_max_bytes = 128;
constexpr std::size_t event_why_max_bytes = 2048;

/// Encodes a few Protobuf fields into a stack buffer. Field numbers must be below 16. Strings are
/// truncated to event_name_max_bytes.
class field_encoder {
 public:
  void number(int field, std::uint64_t value) noexcept {
    if (value != 0) repeated_number(field, value);
  }
  void repeated_number(int field, std::uint64_t value) noexcept { tagged(field << 3, value); }
  void text(int field, std::string_view utf8) noexcept {
    auto size = std::min(utf8.size(), event_name_max_bytes);
    while (size < utf8.size() && size > 0 && (utf8[size] & 0xC0) == 0x80) --size;
    if (size != 0) submessage(field, std::string_view{utf8.data(), size});
  }
  void submessage(int field, std::string_view encoded) noexcept {
    begin_submessage(field, encoded.size());
    std::memcpy(bytes_.data() + size_, encoded.data(), encoded.size());
    size_ += encoded.size();
  }
  void submessage(int field, const reason& why) {
    const auto size = why.ByteSizeLong();
    if (size > event_why_max_bytes) return submessage(field, make_reason(why.code()));
    begin_submessage(field, size);
    why.SerializeWithCachedSizesToArray(reinterpret_cast<std::uint8_t*>(bytes_.data() + size_));
    size_ += size;
  }
  void begin_submessage(int field, std::size_t size) noexcept { tagged(field << 3 | 2, size); }
  [[nodiscard]] std::string_view encoded() const noexcept { return {bytes_.data(), size_}; }
  /// Truncates the buffer to `size` bytes.
  void truncate(std::size_t size) noexcept { size_ = size; }

 private:
  void tagged(int tag, std::uint64_t value) noexcept {
    auto at = size_;
    bytes_[at++] = static_cast<char>(tag);
    for (; value >= 0x80; value >>= 7U) bytes_[at++] = static_cast<char>(value | 0x80);
    bytes_[at++] = static_cast<char>(value);
    size_ = at;
  }

  // Fits one event: its reason, three strings of `who`, three of the subject, and the numbers.
  std::array<char, event_why_max_bytes + 8 * event_name_max_bytes> bytes_;
  std::size_t size_ = 0;
};

/// Returns how many events at the end of the VM's history were added by the entry at `index`.
int events_at(const pb::Vm* vm, log_index index) noexcept {
  if (vm == nullptr) return 0;
  int count = 0;
  for (int i = vm->events_size(); i > 0 && vm->events(i - 1).index() == index.value(); --i) ++count;
  return count;
}

bool is_gone(const pb::Node* node) noexcept {
  return node == nullptr || node->removed() || node->state() == pb::NODE_LEFT;
}

class recorder {
 public:
  explicit recorder(machine::tables& t)
      : t_(t), replaced_(t.vms_and_nodes.replaced()), table_(std::get<event_table>(t.all)) {}

  void record(std::uint32_t error) {
    const bool was_denied = error == static_cast<std::uint32_t>(errc::permission_denied);
    if (t_.has_pending_event && produces_event(t_.scratch, was_denied)) add_command(error);
    for (const auto& event : t_.pending_events)
      if (event.noun() == describe::the_cluster) add(event);
    for (const auto& node : replaced_.nodes) add_node(node.before.get(), *node.after);
    // Reserve space for the events from rules. VM events are also kept in each VM's history, but
    // events from rules are stored nowhere else.
    limit_ -= std::min(t_.pending_events.size(), limit_ / 2);
    for (const auto& vm : replaced_.vms) add_vm(vm.before.get(), vm.after.get());
    limit_ = events_per_entry_max - 1;
    for (const auto& event : t_.pending_events)
      if (event.noun() != describe::the_cluster) add(event);
    limit_ = events_per_entry_max;
    if (dropped_ != 0) add({""}, make_reason(reason::MORE_EVENTS, {dropped_}));
    if (count_ != 0) table_.end_entry(t_.applied, t_.time_ms, count_);
  }

 private:
  /// Encodes the fields that all events of the entry share. `who` comes last, so that it can be
  /// left out.
  void write_head() {
    event_.truncate(0);
    event_.number(pb::Event::kIndexFieldNumber, t_.applied.value());
    event_.number(pb::Event::kTimeMsFieldNumber, static_cast<std::uint64_t>(t_.time_ms));
    anonymous_head_bytes_ = event_.encoded().size();
    field_encoder who;
    who.text(pb::Who::kNameFieldNumber, t_.who.name());
    who.number(pb::Who::kNodeFieldNumber, t_.who.node());
    who.text(pb::Who::kFromFieldNumber, t_.who.from());
    who.text(pb::Who::kTokenFieldNumber, t_.who.token());
    if (!who.encoded().empty()) event_.submessage(pb::Event::kWhoFieldNumber, who.encoded());
    head_bytes_ = event_.encoded().size();
  }

  /// Adds an event for an effect of the command. If the effect is in a tenant where the caller has
  /// no role (such as another tenant's VM being evicted from a full trash), the event is attributed
  /// to the cluster instead, because callers can always see their own events.
  void add_outcome(const event_subject& what, const reason& why, std::uint32_t error = 0,
                   std::uint32_t times = 0) {
    const bool is_attributed =
        !t_.has_pending_event || t_.scratch.has_event_note() || why.code() == reason::COMMAND ||
        why.code() == reason::SIGNED_IN ||
        t_.caller_permissions.sees(what.tenant.empty() ? everywhere : what.tenant);
    add(what, why, error, times, is_attributed);
  }

  /// `why` is a reason, either as a message or already encoded.
  template <class Why>
  void add(const event_subject& what, const Why& why, std::uint32_t error = 0,
           std::uint32_t times = 0, bool has_who = true) {
    if (count_ >= limit_) {
      ++dropped_;
      return;
    }
    ++count_;
    if (head_bytes_ == 0) write_head();
    event_.truncate(has_who ? head_bytes_ : anonymous_head_bytes_);
    if (!has_who) head_bytes_ = 0;  // the following fields overwrite `who`
    event_.text(pb::Event::kNounFieldNumber, what.resource);
    event_.text(pb::Event::kTenantFieldNumber, what.tenant);
    event_.text(pb::Event::kNameFieldNumber, what.name);
    event_.number(pb::Event::kNodeFieldNumber, what.node);
    event_.number(pb::Event::kErrorFieldNumber, error);
    event_.submessage(pb::Event::kWhyFieldNumber, why);
    event_.number(pb::Event::kTimesFieldNumber, times);
    const auto changes = take_changes(what);
    field_encoder item;
    item.begin_submessage(pb::EventItems::kItemsFieldNumber,
                          event_.encoded().size() + changes.size());
    table_.open_bytes().append(item.encoded()).append(event_.encoded()).append(changes);
  }

  /// Returns the encoded changes of the command, for the first event about the command's subject.
  std::string take_changes(const event_subject& what) {
    if (t_.pending_changes.changes().empty()) return {};
    const auto summary = summary_of(t_, t_.scratch);
    if (what.resource != summary.about.resource || what.name != summary.name() ||
        what.tenant != summary.about.tenant)
      return {};
    return std::exchange(t_.pending_changes, {}).SerializeAsString();
  }

  void add(const pb::Event& e) {
    add_outcome({e.noun(), e.tenant(), e.name(), e.node()}, e.why(), e.error());
  }

  [[nodiscard]] bool is_covered_by_other_event(const command_summary& summary) const {
    const auto& about = summary.about;
    const auto is_its_vm = [&](const replacement<vm_ptr>& vm) {
      return events_at(vm.after.get(), t_.applied) != 0 && vm.after->spec().name() == about.name &&
             vm.after->spec().tenant() == about.tenant;
    };
    const auto is_about_it = [&](const pb::Event& e) {
      return e.why().code() == reason::COMMAND ||
             (e.noun() == about.resource && e.name() == summary.name());
    };
    return (about.resource == describe::vm_resource &&
            std::ranges::any_of(replaced_.vms, is_its_vm)) ||
           std::ranges::any_of(t_.pending_events, is_about_it);
  }

  void add_command(std::uint32_t error) {
    const auto summary = summary_of(t_, t_.scratch);
    if (error == 0 && is_covered_by_other_event(summary)) return;
    field_encoder why;
    why.number(reason::kCodeFieldNumber, reason::COMMAND);
    for (std::size_t i = 0; i < summary.numbers; ++i)
      why.repeated_number(reason::kNFieldNumber, summary.n[i]);
    why.text(reason::kNamesFieldNumber, summary.detail);
    if (error == static_cast<std::uint32_t>(errc::permission_denied) &&
        t_.denied_role.takes != pb::ROLE_NONE) {
      field_encoder lack;
      lack.number(reason::kCodeFieldNumber, reason::LACKS_ROLE);
      lack.repeated_number(reason::kNFieldNumber, static_cast<std::uint64_t>(t_.denied_role.has));
      lack.repeated_number(reason::kNFieldNumber, static_cast<std::uint64_t>(t_.denied_role.takes));
      lack.text(reason::kNamesFieldNumber, t_.denied_role.tenant);
      why.submessage(reason::kBecauseFieldNumber, lack.encoded());
    }
    add({summary.about.resource, summary.about.tenant, summary.name(), summary.about.node},
        why.encoded(), error);
  }

  void add_node(const pb::Node* before, const pb::Node& now) {
    const auto emit = [&](const reason& why) { add_outcome({"node", {}, {}, now.id()}, why); };
    const auto with = [](reason::Code code, const std::string& text) {
      return make_reason(code, {}, {text});
    };
    const auto& was = before != nullptr ? *before : pb::Node::default_instance();
    const auto became = [&](pb::NodeState s) { return now.state() == s && was.state() != s; };
    if (is_gone(before) && !is_gone(&now))
      emit(with(reason::NODE_WAS_ADDED, now.address()));
    else if (now.address() != was.address())
      emit(with(reason::NODE_HAS_ADDRESS, now.address()));
    if (now.incarnation() > was.incarnation())
      emit(with(is_healthy(was) ? reason::NODE_RESTARTED : reason::NODE_CAME_UP, now.version()));
    if (now.disk_full() && (!was.disk_full() || was.read_only() != now.read_only()))
      emit(make_reason(reason::NODE_RAN_FULL, {now.read_only() ? 1U : 0U}));
    if (was.disk_full() && !now.disk_full()) emit(make_reason(reason::NODE_HAS_SPACE));
    if (became(pb::NODE_DOWN)) emit(make_reason(reason::NODE_WENT_DOWN));
    if (now.removed() && !was.removed()) emit(make_reason(reason::NODE_IS_TO_LEAVE));
    if (became(pb::NODE_LEFT)) emit(make_reason(reason::NODE_HAS_LEFT));
  }

  void add_vm(const pb::Vm* before, const pb::Vm* now) {
    const auto& vm = now != nullptr ? *now : *before;
    const auto node = vm.node() != 0 || before == nullptr ? vm.node() : before->node();
    const event_subject about{"vm", vm.spec().tenant(), vm.spec().name(), node};
    if (now == nullptr) return add_outcome(about, make_reason(reason::VM_IS_GONE));
    const int fresh = events_at(now, t_.applied) - events_at(before, t_.applied);
    for (int i = vm.events_size() - fresh; i < vm.events_size(); ++i) {
      const auto& event = vm.events(i);
      // For a repeated observation, record only the 1st, 2nd, 4th, 8th, ... occurrence.
      if (event.has_why() && (event.times() == 0 || std::has_single_bit(event.times())))
        add_outcome(about, event.why(), 0, event.times());
    }
  }

  machine::tables& t_;
  const replacements& replaced_;
  event_table& table_;
  field_encoder event_;
  std::size_t head_bytes_ = 0;            // 0 if the shared fields are not encoded yet
  std::size_t anonymous_head_bytes_ = 0;  // size of the shared fields without `who`
  std::size_t count_ = 0;
  std::size_t limit_ = events_per_entry_max - 1;
  std::uint64_t dropped_ = 0;
};

}  // namespace

void write_events(machine::tables& t, std::uint32_t error) {
  if (t.level() >= events_level) recorder{t}.record(error);
}

void begin_change(machine::tables& t, const pb::ConfChange& change) {
  if (t.level() < events_level) return;
  pb::NodeAddress context;
  if (!context.ParseFromString(change.context())) context.Clear();
  t.who = context.who();
  t.time_ms = context.time_ms() > 0 ? std::min(context.time_ms(), time_max_ms)
                                    : std::get<event_table>(t.all).last_ms();
  if (!change.context().empty()) return;
  for (const auto& one : change.changes())
    if (one.op() == pb::CONF_VOTER || one.op() == pb::CONF_LEARNER)
      emit_event(
          command_context{t}, {"node", {}, {}, one.node()},
          make_reason(one.op() == pb::CONF_VOTER ? reason::NODE_GOT_VOTE : reason::NODE_LOST_VOTE));
}

}  // namespace blixard::state
