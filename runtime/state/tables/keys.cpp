// See keys.hpp.
#include "runtime/state/tables/keys.hpp"

#include <array>
#include <cstring>
#include <new>

#include "messages/byte_limits.hpp"
#include "runtime/state/core/list_chunks.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/tables/key_index.hpp"
#include "runtime/state/tables/key_requests.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

/// Below this size, copying a value is cheaper than keeping the entry's buffer alive.
constexpr std::size_t share_min_bytes = limits::medium_buffer_bytes;

/// malloc() rounds sizes up to this, so a value may as well have the rest.
constexpr std::size_t allocation_step_bytes = 16;
/// How many operations ahead an item is prefetched.
constexpr std::size_t prefetch_distance = 8;

/// A value is shared if it is large and fills at least half of the buffer that it would keep alive.
bool worth_sharing(const key_write& w) noexcept {
  return w.value.size() >= share_min_bytes && w.source.owner() &&
         w.value.size() * 2 >= w.source.owner()->capacity();
}

hash128 hash_of_last_version(std::uint64_t version) {
  return version == 0 ? hash128{} : hash_of(object_kind::kv, version, {});
}

hash128 hash_in_digest(const hashed_key& key, std::string_view value, std::uint64_t version,
                       bool is_hashed_once) {
  return is_hashed_once ? hash_of_item(key.hash, version, value)
                        : hash_of(object_kind::kv, version, key.text, value);
}

}  // namespace

kv_item::~kv_item() {
  if (shares_) shared().~slice();
}

ref<const kv_item> kv_item::make(std::string_view key, const key_write& write, hash128 hash,
                                 std::uint64_t copies) {
  const bool shares = worth_sharing(write);
  const auto fixed = sizeof(kv_item) + key.size();
  // glibc keeps 8 bytes of each block for itself.
  const auto size = shares ? fixed + sizeof(slice)
                           : ((fixed + write.value.size() + 7) | (allocation_step_bytes - 1)) - 7;
  auto* const item = new (::operator new(size)) kv_item;
  item->copies_ = copies;
  item->key_size_ = static_cast<std::uint16_t>(key.size());
  item->shares_ = shares;
  auto* to = reinterpret_cast<char*>(item + 1);
  if (shares) {
    const auto offset = static_cast<std::size_t>(write.value.data() - write.source.text().data());
    new (to) slice{write.source.sub(offset, write.value.size())};
    to += sizeof(slice);
  } else {
    item->value_space_ = static_cast<std::uint32_t>(size - fixed);
  }
  std::ranges::copy(key, to);
  item->set(write, hash);
  return ref<const kv_item>::adopt(item);
}

bool kv_item::fits(std::size_t value_size) const noexcept {
  return !shares_ && value_size <= value_space_ &&
         value_space_ - value_size <= sizeof(kv_item) + value_size;
}

void kv_item::set(const key_write& write, hash128 hash) noexcept {
  value_size_ = static_cast<std::uint32_t>(write.value.size());
  version_ = write.version;
  hash_ = hash;
  is_hashed_once_ = write.is_hashed_once;
  if (!shares_) std::ranges::copy(write.value, reinterpret_cast<char*>(this + 1) + key_size_);
}

void kv_item::release() const noexcept {
  if (count_.fetch_sub(1, std::memory_order_acq_rel) != 1) return;
  auto* self = const_cast<kv_item*>(this);
  self->~kv_item();
  ::operator delete(self);
}

key_table::key_table() : index_(std::make_unique<key_index>()) {}
key_table::~key_table() = default;

const kv_item* key_table::find(const hashed_key& key) const {
  if (const auto* item = index_->find(key)) return item;
  const auto* found = tree_.find(key.text);
  if (found == nullptr) return nullptr;
  index_->add(key.hash, found->get(), size());
  return found->get();
}

void key_table::put(const hashed_key& key, const key_write& write) {
  const auto hash = hash_in_digest(key, write.value, write.version, write.is_hashed_once);
  if (write.is_hashed_once) last_version_ = std::max(last_version_, write.version);
  sum_ += hash;
  bytes_ += kv_item::stored_bytes(key.text.size(), write.value.size());
  const auto* known = index_->find(key);
  if (known != nullptr && known->copies_ == copies_ && known->fits(write.value.size())) {
    sum_ -= known->hash_;
    bytes_ -= known->stored_bytes();
    return const_cast<kv_item*>(known)->set(write, hash);
  }
  // The old item is prefetched while the new one is allocated.
  const auto where = tree_.descend(key.text);
  tree_.prefetch_match(where);
  auto item = kv_item::make(key.text, write, hash, copies_);
  if (known != nullptr) index_->remove(key.hash, known);
  index_->add(key.hash, item.get(), size());
  ref<const kv_item> old;
  if (tree_.put_at(where, std::move(item), &old)) return;
  sum_ -= old->hash_;
  bytes_ -= old->stored_bytes();
}

bool key_table::erase(const hashed_key& key) {
  ref<const kv_item> old;
  if (!tree_.erase(key.text, &old)) return false;
  index_->remove(key.hash, old.get());
  sum_ -= old->hash_;
  bytes_ -= old->stored_bytes();
  return true;
}

template <class F>
void key_table::for_each_key(std::span<const batches::operation> all, const F& f) const {
  std::array<std::uint64_t, batches::operations_max> hashes;
  CHECK_LE(all.size(), hashes.size());
  for (std::size_t i = 0; i < all.size(); ++i) {
    hashes[i] = hash_of_key(all[i].key);
    index_->fetch_bucket(hashes[i]);
  }
  for (std::size_t i = 0; i < all.size(); ++i) {
    if (i + prefetch_distance < all.size()) index_->fetch_item(hashes[i + prefetch_distance]);
    f(i, hashed_key{all[i].key, hashes[i]});
  }
}

// ---------------------------------------------------------------- table interface

// A record without a key holds the last version.
void key_copy::write(record_writer& out) const {
  pb::SnapshotRecord record;
  record.mutable_kv()->set_version(last_version);
  if (last_version != 0 && !out.add(record)) return;
  items.for_each_from(std::string_view{}, [&](const ref<const kv_item>& i) {
    auto& kv = *record.mutable_kv();
    // Avoid set_value(), which allocates a new string each time. For a large value that maps and
    // unmaps memory, which blocks other threads that allocate, including the I/O loop.
    kv.mutable_key()->assign(i->key());
    kv.mutable_value()->assign(i->value());
    kv.set_version(i->version());
    record.set_is_hashed_once(i->is_hashed_once());
    return out.add(record);
  });
}

restored key_table::restore(const pb::SnapshotRecord& record) {
  if (!record.has_kv()) return restored::other_table;
  const auto& kv = record.kv();
  if (kv.key().empty()) {
    last_version_ = std::max(last_version_, kv.version());
    return restored::yes;
  }
  const hashed_key key{kv.key()};
  if (key.text.size() > limits::key_max_bytes || find(key) != nullptr) return restored::contradicts;
  put(key, {kv.value(), {}, kv.version(), record.is_hashed_once()});
  return restored::yes;
}

hash128 key_table::sum() const { return hash_of_last_version(last_version_) += sum_; }

hash128 key_table::sum_from_scratch() const {
  auto out = hash_of_last_version(last_version_);
  tree_.for_each([&](const ref<const kv_item>& i) {
    out += hash_in_digest(hashed_key{i->key()}, i->value(), i->version(), i->is_hashed_once());
  });
  return out;
}

// ---------------------------------------------------------------- commands

namespace {

bool key_is_valid(std::string_view key, pb::Answer& answer) {
  if (key.empty()) {
    refuse(answer, errc::invalid_argument, "the key is empty");
    return false;
  }
  if (key.size() <= limits::key_max_bytes) return true;
  refuse(answer, errc::too_large,
         "the key has " + std::to_string(key.size()) + " bytes, at most 1024");
  return false;
}

bool value_is_valid(std::size_t size, pb::Answer& answer) {
  if (size <= limits::value_max_bytes) return true;
  refuse(answer, errc::too_large,
         "the value has " + std::to_string(size) + " bytes, at most 1048576");
  return false;
}

void no_such_key(std::string_view key, pb::Answer& answer) {
  refuse(answer, errc::not_found, "key " + quote(key) + " does not exist");
}

/// Answers a write with the key's new version. The value is omitted, because the client has it.
void answer_with_version(std::string_view key, std::uint64_t version, pb::Answer& answer) {
  auto* kv = answer.mutable_kv();
  kv->mutable_key()->assign(key);
  kv->set_version(version);
}

class key_commands : command_context {
 public:
  explicit key_commands(const command_context& w) : command_context(w) {}

  void put_all(std::span<const batches::operation> puts, const slice& source, applied_result& out);
  void put(const kv_put_view& put, pb::Answer& answer, changes& changed);
  void cas(const pb::KvCas& cas, pb::Answer& answer, changes& changed);
  void remove(const pb::KvDelete& del, pb::Answer& answer, changes& changed);

 private:
  /// Stores a valid key and value as the entry's put at `position`, or else refuses them.
  bool store(const hashed_key& key, std::string_view value, const slice& source,
             std::size_t position, pb::Answer& refusal);

  const std::uint64_t first_version_ = first_version(tables, applied);
  const bool is_hashed_once_ = level() >= key_batches_level;
  const std::uint64_t other_bytes_ = tables.stored_bytes() - kv.stored_bytes();
};

// A write that is no larger than the value it replaces is always allowed.
bool key_commands::store(const hashed_key& key, std::string_view value, const slice& source,
                         std::size_t position, pb::Answer& refusal) {
  const auto bytes = kv_item::stored_bytes(key.text.size(), value.size());
  if (other_bytes_ + kv.stored_bytes() + bytes > limits::state_max_bytes) {
    const kv_item* old = kv.find(key);
    const auto had = old == nullptr ? 0 : old->stored_bytes();
    if (bytes > had && !tables.has_capacity(bytes - had, refusal)) return false;
  }
  kv.put(key, {value, source, first_version_ + position, is_hashed_once_});
  return true;
}

void key_commands::put_all(std::span<const batches::operation> puts, const slice& source,
                           applied_result& out) {
  auto& answer = *out.answer;
  kv.for_each_key(puts, [&](std::size_t i, const hashed_key& key) {
    const auto value = puts[i].value;
    if (key_is_valid(key.text, answer) && value_is_valid(value.size(), answer) &&
        store(key, value, source, i, answer))
      return;
    out.refused_puts.emplace_back(i, answer.SerializeAsString());
    if (i + 1 == puts.size()) return;
    answer.clear_error();
    answer.clear_message();
    answer.clear_hint();
  });
  out.changed.kv = out.refused_puts.size() < puts.size();
  if (answer.error() == 0)
    answer_with_version(puts.back().key, first_version_ + puts.size() - 1, answer);
}

void key_commands::put(const kv_put_view& put, pb::Answer& answer, changes& changed) {
  if (!key_is_valid(put.key, answer) || !value_is_valid(put.value.size(), answer)) return;
  const hashed_key key{put.key};
  if (put.if_version_set) {
    const kv_item* item = kv.find(key);
    const std::uint64_t now = item == nullptr ? 0 : item->version();
    if (now != put.if_version) {
      const std::string is = now == 0 ? " does not exist" : " has version " + std::to_string(now);
      return refuse(answer, errc::conflict,
                    "key " + quote(put.key) + is + ", not " + std::to_string(put.if_version),
                    "read the key again and decide with its new version");
    }
  }
  if (!store(key, put.value.text(), put.value, 0, answer)) return;
  changed.kv = true;
  answer_with_version(put.key, first_version_, answer);
}

void key_commands::cas(const pb::KvCas& cas, pb::Answer& answer, changes& changed) {
  if (!key_is_valid(cas.key(), answer) || !value_is_valid(cas.value().size(), answer)) return;
  const hashed_key key{cas.key()};
  const kv_item* item = kv.find(key);
  if (item == nullptr) return no_such_key(cas.key(), answer);
  if (item->value() != cas.expected())
    return refuse(answer, errc::conflict,
                  "key " + quote(cas.key()) + " has another value, written at version " +
                      std::to_string(item->version()),
                  "read the key again and decide with its new value");
  if (!store(key, cas.value(), {}, 0, answer)) return;
  changed.kv = true;
  answer_with_version(cas.key(), first_version_, answer);
}

void key_commands::remove(const pb::KvDelete& del, pb::Answer& answer, changes& changed) {
  if (!key_is_valid(del.key(), answer)) return;
  if (!kv.erase(hashed_key{del.key()})) return no_such_key(del.key(), answer);
  changed.kv = true;
  answer.mutable_done();
}

/// Answers a batch that batches::read() does not accept.
void refuse_batch(pb::Answer& answer) {
  refuse(answer, errc::invalid_argument,
         "a batch must hold only puts without a condition, or only gets, and nothing else");
}

// ---------------------------------------------------------------- queries

/// Returns the size of the item as a pb::KvItem.
std::size_t size_of_item(const kv_item& item) noexcept {
  return size_of_bytes(pb::KvItem::kKeyFieldNumber, item.key().size()) +
         size_of_bytes(pb::KvItem::kValueFieldNumber, item.value().size()) +
         size_of_varint(pb::KvItem::kVersionFieldNumber, item.version());
}

std::uint8_t* write_item(const kv_item& item, std::uint8_t* to) noexcept {
  to = write_bytes(pb::KvItem::kKeyFieldNumber, item.key(), to);
  to = write_bytes(pb::KvItem::kValueFieldNumber, item.value(), to);
  return write_varint(pb::KvItem::kVersionFieldNumber, item.version(), to);
}

void get(const machine::tables& tables, const pb::KvGet& q, pb::Answer& out) {
  const kv_item* const item = tables.kv.find(hashed_key{q.key()});
  if (item == nullptr) return no_such_key(q.key(), out);
  answer_with_version(item->key(), item->version(), out);
  out.mutable_kv()->mutable_value()->assign(item->value());
}

class kv_listing final : public chunked_listing {
 public:
  kv_listing(const kv_tree& items, const pb::KvList& q)
      : chunked_listing(pb::Answer::kKvItemsFieldNumber, page_size_for(q.limit())),
        items_(items),
        prefix_(q.prefix()),
        from_(q.prefix()) {
    if (!q.after().empty()) from_ = std::max(from_, q.after() + '\0');
  }

  bool proceed() override {
    begin_step();
    bool more = false;
    items_.for_each_from(std::string_view{from_}, [&](const ref<const kv_item>& i) {
      if (!i->key().starts_with(prefix_)) return false;
      if (may_visit()) return add(*i);
      from_ = i->key();
      more = true;
      return false;
    });
    return more;
  }

 private:
  bool add(const kv_item& i) {
    const auto bytes = size_of_item(i);
    if (!has_capacity(bytes)) {
      out().add_varint(pb::KvItems::kTruncatedFieldNumber, 1);
      out().add(pb::KvItems::kNextFieldNumber, last_->key());
      return false;
    }
    write_item(i, add_item(bytes));
    last_ = &i;
    return true;
  }

  const kv_tree items_;
  const std::string prefix_;
  std::string from_;               // the key at which the next step starts
  const kv_item* last_ = nullptr;  // the last item in the answer; owned by items_
};

/// Completes key names. Binary keys are skipped: they cannot be typed, and are not valid in a
/// Protobuf string. Spaces are allowed, because the shell escapes them.
class key_names final : public name_listing {
 public:
  key_names(const kv_tree& items, const std::string& prefix)
      : name_listing(prefix), items_(items), from_(prefix) {}

  bool proceed() override {
    begin_step();
    bool more = false;
    items_.for_each_from(std::string_view{from_}, [&](const ref<const kv_item>& i) {
      if (!i->key().starts_with(prefix_)) return false;
      if (!may_visit()) {
        from_ = i->key();
        more = true;
        return false;
      }
      const bool text = std::ranges::all_of(i->key(), [](char c) { return c >= 0x20 && c < 0x7f; });
      return !text || offer(i->key());
    });
    return more;
  }

 private:
  const kv_tree items_;
  std::string from_;
};

}  // namespace

bool read_plain_puts(const machine::tables& t, const entry& e,
                     std::vector<batches::operation>& out) {
  out.clear();
  if (e.kind != entry_kind::normal) return false;
  const auto form = batches::read(frame_kind::command, e.data.text(), out);
  return form == batches::form::lone ||
         (form == batches::form::batch && t.level() >= key_batches_level);
}

std::uint64_t first_version(const machine::tables& t, log_index index,
                            std::uint64_t promised) noexcept {
  return std::max({index.value(), t.kv.last_version() + 1, promised + 1});
}

bool cannot_fail(const machine::tables& t, std::span<const batches::operation> puts,
                 std::uint64_t& added_bytes) noexcept {
  auto bytes = added_bytes;
  for (const auto& put : puts) {
    if (put.key.empty() || put.key.size() > limits::key_max_bytes ||
        put.value.size() > limits::value_max_bytes)
      return false;
    bytes += kv_item::stored_bytes(put.key.size(), put.value.size());
  }
  if (t.stored_bytes() + bytes > limits::state_max_bytes) return false;
  added_bytes = bytes;
  return true;
}

void get_keys(const machine::tables& t, std::span<const batches::operation> gets, found_keys& out) {
  out.outcomes.clear();
  out.refusals.clear();
  out.bytes = 0;
  t.kv.for_each_key(gets, [&](std::size_t i, const hashed_key& key) {
    auto& outcome = out.outcomes.emplace_back();
    const auto* item = t.kv.find(key);
    if (item == nullptr) {
      pb::Answer refusal;
      no_such_key(key.text, refusal);
      outcome.refusal = out.refusals.emplace_back(refusal.SerializeAsString());
      out.bytes += outcome.refusal.size();
    } else if (i == 0 || out.bytes + item->stored_bytes() <= gets_answer_max_bytes) {
      outcome = {
          .key = key.text, .value = item->value(), .version = item->version(), .refusal = {}};
      out.bytes += item->stored_bytes();
    }
  });
}

void put_keys(const command_context& w, std::span<const batches::operation> puts,
              const slice& source, applied_result& out) {
  key_commands{w}.put_all(puts, source, out);
}

void put_key(const command_context& w, const kv_put_view& put, applied_result& out) {
  key_commands{w}.put(put, *out.answer, out.changed);
}

std::vector<const rule_set*> key_table::rule_sets() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set keys{
      .commands = {{c::kKvPutFieldNumber, 0, proposer::client, size_check::asked,
                    replica_effect::none, data_flow::none, needs::checked_by_authenticator,
                    [](const command_context& w, const c& command, applied_result& out) {
                      const auto& p = command.kv_put();
                      put_key(w,
                              {command.client(), command.seq(), p.key(), slice::copy_of(p.value()),
                               p.if_version_set(), p.if_version()},
                              out);
                    }},
                   {c::kKvPutsFieldNumber, key_batches_level, proposer::client, size_check::asked,
                    replica_effect::none, data_flow::none, needs::checked_by_authenticator,
                    [](const command_context&, const c&, applied_result& out) {
                      refuse_batch(*out.answer);
                    }},
                   {c::kKvCasFieldNumber, 0, proposer::client, size_check::asked,
                    replica_effect::none, data_flow::none, needs::checked_by_authenticator,
                    [](const command_context& w, const c& command, applied_result& out) {
                      key_commands{w}.cas(command.kv_cas(), *out.answer, out.changed);
                    }},
                   {c::kKvDeleteFieldNumber, 0, proposer::client, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::checked_by_authenticator,
                    [](const command_context& w, const c& command, applied_result& out) {
                      key_commands{w}.remove(command.kv_delete(), *out.answer, out.changed);
                    }}},
      .queries = {{.field = q::kKvGetFieldNumber,
                   .needs = needs::checked_by_authenticator,
                   .answer = reply<&q::kv_get, get>},
                  {.field = q::kKvGetsFieldNumber,
                   .needs = needs::checked_by_authenticator,
                   .answer = [](const machine::tables&, const q&,
                                pb::Answer& out) { refuse_batch(out); }},
                  {.field = q::kKvListFieldNumber,
                   .needs = needs::checked_by_authenticator,
                   .list = [](const machine::tables& t, const q& query,
                              const list_options&) -> std::unique_ptr<listing> {
                     return std::make_unique<kv_listing>(t.kv.frozen().items, query.kv_list());
                   }}},
      .names = {{pb::Complete::KEYS,
                 [](const machine::tables& t, const std::string& prefix,
                    const permissions& caller) -> std::unique_ptr<listing> {
                   if (!caller.sees(everywhere)) return std::make_unique<name_listing>(prefix);
                   return std::make_unique<key_names>(t.kv.frozen().items, prefix);
                 }}}};
  return {&keys};
}

}  // namespace blixard::state
