// Tests of audit notes: which queries create one, how they are deduplicated, and their limits.
#include "actors/routing/audit.hpp"

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <string>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::actors {
namespace {

/// Returns the query's audit note as text, or an empty string if it creates none.
std::string note_for(const std::string& query) {
  pb::Query q;
  EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(query, &q)) << query;
  pb::Event note;
  if (!describe(q, node_id{2}, note)) return {};
  return note.name() + " " + note.why().ShortDebugString();
}

pb::Event console_note(const std::string& who, const std::string& vm, std::uint32_t error = 0) {
  pb::Event note;
  note.mutable_who()->set_name(who);
  note.set_name(vm);
  note.set_error(error);
  note.mutable_why()->set_code(pb::Why::TYPED_ON_CONSOLE);
  return note;
}

/// Proposes all queued notes and returns them as text: "alice web, bob db, ".
std::string propose_all(audit_notes& notes, std::uint64_t now_ns) {
  std::string out;
  while (const auto bytes = notes.next(now_ns)) {
    pb::Command c;
    EXPECT_TRUE(parse(c, *bytes));
    out += c.who().name() + " " + c.event_note().name() + ", ";
    notes.answered(true, now_ns);
  }
  return out;
}

TEST(audit, sensitive_queries_create_a_note_without_their_input_or_arguments) {
  EXPECT_EQ(note_for("console_write { name: 'db' data: 'hush' }"), "db code: TYPED_ON_CONSOLE");
  EXPECT_EQ(note_for("guest_exec { name: 'db' argv: 'login' argv: 'hush' }"),
            "db code: RAN_IN_GUEST names: \"login\"");
  for (const std::string line : {"login -p hush", "login=hush"})
    EXPECT_EQ(note_for("guest_exec { name: 'db' argv: '" + line + "' }"),
              "db code: RAN_IN_GUEST names: \"login\"");
  EXPECT_EQ(note_for("guest_file { name: 'db' path: '/a' data: 'hush' }"),
            "db code: WROTE_IN_GUEST names: \"/a\"");
  EXPECT_EQ(note_for("guest_file { name: 'db' path: '/a' read_bytes: 9 }"),
            "db code: READ_IN_GUEST names: \"/a\"");
  EXPECT_EQ(note_for("backup {}"), " code: READ_BACKUP");
  const std::string image_read = "file_read { hash: '0123456789abcdef0123456789abcdef' }";
  EXPECT_EQ(note_for(image_read + " who { name: 'bob' }"), "303132333435 code: READ_DISK_FILE");
  EXPECT_EQ(note_for(image_read + " who { node: 3 }"), "");
  EXPECT_EQ(note_for("console_read { name: 'db' }"), "");
  EXPECT_EQ(note_for("vm_list {}"), "");
}

TEST(audit, a_node_job_has_the_note_of_its_command_in_case_it_is_refused) {
  const auto adds = " code: COMMAND n: " + std::to_string(pb::Command::kImageAdd);
  EXPECT_EQ(note_for("job_start { image { name: 'i' url: 'https://a:hush@b/' } }"), "i" + adds);
  EXPECT_EQ(note_for("upload { data: 'hush' purpose { name: 'i' } }"), "i" + adds);
  EXPECT_EQ(note_for("job_start { snapshot { vm: 'db' name: 's' } }"),
            "s" + adds + " n: 1 names: \"db\"");
}

TEST(audit, notes_repeat_hourly_per_user_and_object_and_refusals_per_user) {
  audit_notes notes;
  for (const auto& note :
       {console_note("alice", "web"), console_note("alice", "web"), console_note("alice", "db"),
        console_note("bob", "web"), console_note("eve", "a", 13), console_note("eve", "b", 13)})
    EXPECT_TRUE(notes.offer(note, 0, 1));
  EXPECT_EQ(propose_all(notes, 0), "alice web, alice db, bob web, eve a, ");
  notes.offer(console_note("alice", "web"), audit_notes::repeat_after_ns - 1, 1);
  EXPECT_EQ(propose_all(notes, audit_notes::repeat_after_ns), "");
  notes.offer(console_note("alice", "web"), audit_notes::repeat_after_ns, 1);
  EXPECT_EQ(propose_all(notes, audit_notes::repeat_after_ns), "alice web, ");
}

TEST(audit, a_note_is_proposed_until_the_cluster_accepts_it) {
  audit_notes notes;
  notes.offer(console_note("alice", "web"), 0, 1);
  EXPECT_TRUE(notes.next(0));
  EXPECT_FALSE(notes.next(0)) << "only one note is in flight at a time";
  notes.answered(false, 5);
  EXPECT_EQ(propose_all(notes, audit_notes::retry_after_ns), "");
  EXPECT_EQ(propose_all(notes, audit_notes::retry_after_ns + 5), "alice web, ");
}

TEST(audit, queued_and_remembered_notes_are_bounded) {
  audit_notes notes;
  std::size_t n = 0;
  for (; n < audit_notes::waiting_max; ++n)
    ASSERT_TRUE(notes.offer(console_note("alice", std::to_string(n)), 0, 1));
  EXPECT_FALSE(notes.offer(console_note("bob", "web"), 0, 1));
  (void)propose_all(notes, 0);
  notes.offer(console_note("bob", "web"), 0, 1);
  EXPECT_EQ(propose_all(notes, 0), "bob web, ") << "a dropped note must not count as recorded";
  for (; n < audit_notes::remembered_max; ++n) {
    notes.offer(console_note("alice", std::to_string(n)), 0, 1);
    (void)propose_all(notes, 0);
  }
  notes.offer(console_note("alice", "0"), 0, 1);
  EXPECT_EQ(propose_all(notes, 0), "alice 0, ");
}

}  // namespace
}  // namespace blixard::actors
