// Applies log entries of arbitrary content. Two state machines must give the same answers and
// digest, and the digest must match one computed from scratch. The fast decoder for puts must agree
// with Protobuf, and a snapshot must lose nothing.
#include <google/protobuf/stubs/logging.h>

#include "messages/key_batches.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/command_view.hpp"
#include "runtime/state/tables/machine.hpp"
#include "tests/fuzz/fuzz.hpp"
#include "tests/unit/state/random_log.hpp"

namespace blixard::fuzz {
namespace {

const state::snapshot_context context{cluster_id{1}, {{node_id{1}}, {}, {}, {}, false}};

void check_put_matches_protobuf(const slice& data) {
  const auto put = state::view_kv_put(data);
  if (!put) return;
  pb::Command c;
  CHECK(c.ParseFromArray(data.data(), static_cast<int>(data.size())));
  CHECK(c.has_kv_put());
  CHECK(c.client() == put->client);
  CHECK_EQ(c.seq(), put->seq);
  CHECK(c.kv_put().key() == put->key);
  CHECK(c.kv_put().value() == put->value.text());
  CHECK_EQ(c.kv_put().if_version_set(), put->if_version_set);
  CHECK_EQ(c.kv_put().if_version(), put->if_version);
}

void check_batch_matches_protobuf(const slice& data) {
  CHECK_LE(batches::answer_reader{data.text()}.next().value_or("").size(), data.size());
  std::vector<batches::operation> puts;
  const auto form = batches::read(frame_kind::command, data.text(), puts);
  if (form == batches::form::other) return;
  pb::Command c;
  CHECK(c.ParseFromArray(data.data(), static_cast<int>(data.size())));
  CHECK_EQ(batches::size_of(frame_kind::command, data.text()),
           static_cast<std::size_t>(c.kv_puts().puts_size()));
  for (int i = 0; const auto& put : puts) {
    const auto& expected = form == batches::form::lone ? c.kv_put() : c.kv_puts().puts(i++);
    CHECK(expected.key() == put.key && expected.value() == put.value);
  }
}

// A command that is accepted from a client must not be one of the nodes' internal commands.
void check_client_cannot_send_internal(const slice& data) {
  pb::Command c;
  if (state::check_client_command(frame_kind::command, data, limits::level) != errc::ok ||
      !c.ParseFromArray(data.data(), static_cast<int>(data.size())))
    return;
  CHECK(!c.has_vm_create() && !c.has_vm_place() && !c.has_vm_report());
  CHECK(!c.has_node_register() && !c.has_node_down());
}

}  // namespace

void one(input in) {
  state::machine a;
  state::machine b;
  for (int i = 0; i < 24 && !in.empty(); ++i) {
    entry e;
    e.index = a.applied_index().next();
    e.term = term{1};
    const std::uint32_t head = in.word();
    e.kind = head % 16 == 15 ? entry_kind::conf : entry_kind::normal;
    e.data = whole(in.text(head / 16));
    check_put_matches_protobuf(e.data);
    check_batch_matches_protobuf(e.data);
    check_client_cannot_send_internal(e.data);
    const auto first = a.apply(e);
    const auto second = b.apply(e);
    CHECK(first.answer->SerializeAsString() == second.answer->SerializeAsString());
  }
  CHECK(a.digest() == b.digest());
  CHECK(a.digest() == a.digest_from_scratch());
  const slice snap = a.view().encode(context);
  state::machine restored;
  CHECK(restored.load(snap.bytes()).has_value());
  CHECK(restored.digest() == a.digest());
  CHECK(restored.view().encode(context) == snap);
}

std::vector<std::string> examples() {
  // Silence Protobuf's log, because parse errors are normal in fuzzing.
  google::protobuf::SetLogHandler(nullptr);
  std::vector<std::string> out;
  for (std::uint64_t seed = 0; seed < 12; ++seed) {
    state::testing::random_log log(seed);
    state::machine sm;
    std::string one_log;
    while (one_log.size() < 900) {
      const entry e = log.next(sm);
      const auto head = e.data.size() * 16 + (e.kind == entry_kind::conf ? 15 : 0);
      one_log += static_cast<char>(head & 0xFFU);
      one_log += static_cast<char>(head >> 8U);
      one_log += e.data.text();
      (void)sm.apply(e);
    }
    out.push_back(one_log);
  }
  return out;
}

}  // namespace blixard::fuzz
