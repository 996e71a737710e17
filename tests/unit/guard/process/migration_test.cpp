// Tests which commands a guard sends to QEMU during a live migration, and which it must never send.
#include <elf.h>
#include <gmock/gmock.h>
#include <sys/socket.h>

#include <array>
#include <map>
#include <nlohmann/json.hpp>
#include <sstream>

#include "runtime/guard/process/guard_migration.hpp"
#include "runtime/guard/process/memory_saver.hpp"
#include "runtime/guard/shared/disk_replicas.hpp"
#include "runtime/guard/shared/memory_digest.hpp"

namespace blixard::vm {
namespace {

using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

/// Builds an ELF dump in the format that `dump-guest-memory` writes.
std::string dump_of(const std::string& memory, const std::string& notes = "registers") {
  Elf64_Ehdr header{};
  std::copy_n(ELFMAG, SELFMAG, header.e_ident);
  header.e_ident[EI_CLASS] = ELFCLASS64;
  header.e_phoff = sizeof header;
  Elf64_Phdr first{};
  first.p_offset = sizeof header + sizeof first;
  first.p_filesz = notes.size();
  return std::string{reinterpret_cast<const char*>(&header), sizeof header} +
         std::string{reinterpret_cast<const char*>(&first), sizeof first} + notes + memory;
}

std::string digest_of(std::string_view dump, std::size_t chunk_bytes = 1000) {
  memory_digest digest;
  for (; !dump.empty(); dump.remove_prefix(std::min(chunk_bytes, dump.size())))
    digest.feed(dump.substr(0, chunk_bytes));
  return digest.text();
}

TEST(memory_digest, covers_only_the_memory_and_does_not_depend_on_the_chunk_size) {
  const std::string memory(300 * memory_digest::page_bytes, 'm');
  const auto digest = digest_of(dump_of(memory));
  EXPECT_EQ(digest.size(), 16 * memory_digest::sums);
  EXPECT_EQ(digest_of(dump_of(memory, std::string(10'000, 'n')), 65'536), digest);
  EXPECT_EQ(digest_of(dump_of("")), "");
  EXPECT_EQ(digest_of(memory), "") << "input without an ELF header is not a dump";
}

TEST(memory_digest, counts_pages_that_differ_or_were_swapped) {
  constexpr auto page = memory_digest::page_bytes;
  std::string memory(300 * page, 'm');
  memory[0] = 'a';
  const auto before = digest_of(dump_of(memory));
  EXPECT_EQ(count_differing_pages(before, before), 0U);
  std::swap(memory[0], memory[memory_digest::sums * page]);  // these two pages share a checksum
  EXPECT_EQ(count_differing_pages(before, digest_of(dump_of(memory))), 1U);
  memory.back() = memory[7 * page] = 'x';
  EXPECT_EQ(count_differing_pages(before, digest_of(dump_of(memory))), 3U);
  EXPECT_EQ(count_differing_pages(before, "00"), memory_digest::sums);
}

/// Sets up the migration logic of a guard on node 1, for a VM without disks, and a fake QEMU that
/// accepts every command.
class migrating_guard : public ::testing::Test {
 protected:
  static constexpr std::uint64_t attempt_generation = 7;

  void start(const std::string& accelerator, std::uint64_t incoming_attempt = 0) {
    launch_plan plan;
    plan.accelerator = accelerator;
    plan.node = 1;
    plan.incoming_attempt = incoming_attempt;
    memory_.emplace(qemu_, state_.memory, incoming_attempt != 0);
    migration_.emplace(plan, qemu_, *memory_, disks_, state_);
    (void)commands();
  }
  void decide(const replication::vm_location& vm) { migration_->decide(vm, now_ms_); }
  unique_fd new_stream() {
    std::array<int, 2> ends{};
    EXPECT_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()), 0);
    far_end_ = unique_fd{ends[0]};
    return unique_fd{ends[1]};
  }
  std::vector<std::string> start_outgoing(bool verify = false) {
    decide(
        {.generation = attempt_generation, .node = node_id{1}, .to = node_id{2}, .verify = verify});
    migration_->start_outgoing(attempt_generation, new_stream(), now_ms_);
    return commands();
  }
  std::vector<std::string> qemu_reports(const std::string& status) {
    send_to_guard({{"event", "MIGRATION"}, {"data", {{"status", status}}}});
    return commands();
  }
  /// Runs the guard's loop until it sends QEMU nothing more. Returns the names of the commands
  /// sent, except for queries.
  std::vector<std::string> commands() {
    std::vector<std::string> received;
    for (bool more = true; more;) {
      memory_->handle(qemu_.read());
      (void)memory_->tick(now_ms_);
      keeps_running_ = migration_->work(now_ms_);
      std::string text(65'536, '\0');
      const auto n = ::recv(qemu_.remote.get(), text.data(), text.size(), MSG_DONTWAIT);
      more = n > 0;
      std::istringstream lines{text.substr(0, more ? static_cast<std::size_t>(n) : 0)};
      for (std::string line; std::getline(lines, line);)
        answer(nlohmann::json::parse(line), received);
    }
    return received;
  }
  void answer(const nlohmann::json& command, std::vector<std::string>& received) {
    const auto name = command.at("execute").get<std::string>();
    if (!name.starts_with("query-")) received.push_back(name);
    arguments_[name] = command.value("arguments", nlohmann::json{});
    send_to_guard(
        {{"id", command.at("id")},
         {"return", is_in_setup_ ? nlohmann::json{{"status", "setup"}}
                                 : nlohmann::json{{"ram", stats_}, {"status", "postmigrate"}}}});
  }
  void send_to_guard(const nlohmann::json& message) {
    const auto line = message.dump() + "\n";
    ASSERT_GT(::send(qemu_.remote.get(), line.data(), line.size(), 0), 0);
  }
  std::vector<std::string> after(std::uint64_t ms) {
    now_ms_ += ms;
    return commands();
  }
  [[nodiscard]] bool stream_is_closed() const {
    char byte = 0;
    return ::recv(far_end_.get(), &byte, 1, MSG_DONTWAIT) == 0;
  }

  guard_monitor qemu_ = guard_monitor::open().value();
  guard_state state_;
  std::unique_ptr<guard_disks> disks_;
  std::optional<memory_stream> memory_;
  std::optional<guard_migration> migration_;
  unique_fd far_end_;
  std::uint64_t now_ms_ = 1000;
  bool keeps_running_ = true;
  bool is_in_setup_ = false;
  nlohmann::json stats_ = nlohmann::json::object();
  std::map<std::string, nlohmann::json> arguments_;  // the latest arguments of each command
};

TEST_F(migrating_guard, an_emulated_guest_is_paused_first_and_resumes_if_the_transfer_fails) {
  start("tcg");
  EXPECT_THAT(start_outgoing(), ElementsAre("stop", "migrate-set-capabilities",
                                            "migrate-set-parameters", "getfd", "migrate"));
  EXPECT_THAT(arguments_["migrate-set-capabilities"]["capabilities"],
              Contains(nlohmann::json{{"capability", "return-path"}, {"state", true}}));
  EXPECT_THAT(qemu_reports("failed"), ElementsAre("closefd", "cont"));
  EXPECT_TRUE(state_.migration_failure);
  EXPECT_FALSE(state_.is_migrating_out);
  EXPECT_THAT(start_outgoing(), IsEmpty()) << "an attempt uses only one stream";
}

TEST_F(migrating_guard, only_a_cluster_decision_resumes_a_guest_whose_memory_was_sent) {
  start("kvm");
  EXPECT_EQ(start_outgoing().front(), "migrate-set-capabilities")
      << "the guest keeps running during the transfer";
  // QEMU may have completed the migration by the time it would receive this resume.
  qemu_.release_guest(guard_monitor::cause::user);
  EXPECT_THAT(qemu_reports("completed"), IsEmpty());
  EXPECT_EQ(decode_proposal(state_.proposal).value().what, replication::change::hand_over);
  qemu_.hold(guard_monitor::cause::lease);
  qemu_.release_guest(guard_monitor::cause::lease);
  migration_->abort_migration("its host shuts down", now_ms_);
  EXPECT_THAT(after(3'600'000), IsEmpty());
  decide({.generation = attempt_generation + 1, .node = node_id{1}, .to = {}});
  EXPECT_THAT(commands(), ElementsAre("cont"));
  EXPECT_EQ(state_.proposal, "");
}

TEST_F(migrating_guard, a_paused_guest_can_be_migrated_again_after_an_aborted_attempt) {
  start("tcg");
  qemu_.hold(guard_monitor::cause::user);
  (void)start_outgoing();
  (void)qemu_reports("completed");
  decide({.generation = attempt_generation + 1, .node = node_id{1}, .to = {}});
  EXPECT_THAT(commands(), ElementsAre("cont", "stop"));
}

TEST_F(migrating_guard, a_suspend_waits_for_the_migration_to_end) {
  start("tcg");
  (void)start_outgoing();
  memory_saver saver{qemu_, *memory_, state_, false};
  saver.save(0, now_ms_);
  (void)saver.tick(now_ms_ + memory_saver::disks_wait_ms - 1, true);
  EXPECT_EQ(state_.saver.status, saver_state::step::saving);
  (void)saver.tick(now_ms_ + memory_saver::disks_wait_ms, true);
  EXPECT_EQ(state_.saver.why, "timed out after 30 s while waiting for its migration to finish");
}

TEST_F(migrating_guard, a_busy_guest_gets_a_higher_downtime_limit_and_is_finally_paused) {
  start("kvm");
  (void)start_outgoing();
  EXPECT_THAT(arguments_["migrate-set-capabilities"]["capabilities"],
              Contains(nlohmann::json{{"capability", "auto-converge"}, {"state", true}}));
  EXPECT_EQ(arguments_["migrate-set-parameters"]["downtime-limit"], 50);
  stats_ = {{"transferred", 299U}, {"total", 100U}, {"dirty-sync-count", 5U}};
  EXPECT_THAT(after(memory_stream::poll_interval_ms), ElementsAre("migrate-set-parameters"));
  EXPECT_EQ(arguments_["migrate-set-parameters"]["downtime-limit"], 300);
  stats_["transferred"] = 100 * replication::sent_memory_multiple_max;
  EXPECT_THAT(after(memory_stream::poll_interval_ms), ElementsAre("stop"));
}

TEST_F(migrating_guard, a_stalled_stream_is_closed) {
  start("tcg");
  (void)start_outgoing();
  (void)after(memory_stream::poll_interval_ms);
  (void)after(memory_stream::silence_ms - memory_stream::poll_interval_ms);
  EXPECT_FALSE(stream_is_closed());
  (void)after(memory_stream::poll_interval_ms);
  EXPECT_TRUE(stream_is_closed());
  EXPECT_THAT(qemu_reports("failed"), Contains("cont"));
  EXPECT_EQ(state_.migration_error, "nothing could be sent for 10 s");
}

TEST_F(migrating_guard, qemu_gets_more_time_to_prepare_the_memory_of_a_large_guest) {
  start("kvm");
  is_in_setup_ = true;
  (void)start_outgoing();
  (void)after(memory_stream::setup_ms - memory_stream::poll_interval_ms);
  EXPECT_FALSE(stream_is_closed());
  (void)after(memory_stream::poll_interval_ms);
  EXPECT_TRUE(stream_is_closed());
}

TEST_F(migrating_guard, the_guest_stays_on_the_source_if_the_targets_memory_differs) {
  start("tcg");
  (void)start_outgoing(true);
  EXPECT_THAT(qemu_reports("completed"), ElementsAre("getfd", "dump-guest-memory"));
  EXPECT_TRUE(state_.wants_digest);
  std::string memory(2 * memory_digest::page_bytes, 'm');
  state_.memory.digest = digest_of(dump_of(memory));
  memory.back() = 'x';
  migration_->set_target_digest(attempt_generation, digest_of(dump_of(memory)));
  EXPECT_THAT(commands(), ElementsAre("cont"));
  EXPECT_EQ(state_.migration_error, "at least 1 page");
  EXPECT_EQ(state_.proposal, "");
}

struct verifying_guard : migrating_guard {
  /// Returns the error of a migration under KVM after which this many pages differ.
  std::string compare(std::size_t differing_pages) {
    start("kvm");
    (void)start_outgoing(true);
    (void)qemu_reports("completed");
    std::string memory(10 * memory_digest::page_bytes, 'm');
    state_.memory.digest = digest_of(dump_of(memory));
    for (std::size_t i = 0; i < differing_pages; ++i) memory[i * memory_digest::page_bytes] = 'x';
    migration_->set_target_digest(attempt_generation, digest_of(dump_of(memory)));
    (void)commands();
    return state_.migration_error;
  }
};

TEST_F(verifying_guard, accepts_as_many_differing_pages_as_kvm_writes) {
  EXPECT_EQ(compare(pages_written_by_kvm(0)), "");
  EXPECT_EQ(decode_proposal(state_.proposal).value().what, replication::change::hand_over);
}

TEST_F(verifying_guard, rejects_one_more_differing_page) {
  EXPECT_EQ(compare(pages_written_by_kvm(0) + 1), "at least 3 pages");
  EXPECT_EQ(state_.proposal, "");
}

TEST_F(migrating_guard, an_arrived_guest_resumes_after_the_handover_of_its_own_attempt) {
  start("tcg", attempt_generation);
  migration_->start_incoming(new_stream());
  EXPECT_THAT(commands(), Contains("migrate-incoming"));
  qemu_.release_guest(guard_monitor::cause::user);
  EXPECT_THAT(qemu_reports("completed"), IsEmpty());
  EXPECT_THAT(after(30), IsEmpty());
  decide({.generation = attempt_generation + 1,
          .node = node_id{1},
          .to = {},
          .arrived_attempt = attempt_generation});
  EXPECT_THAT(commands(), ElementsAre("cont"));
  EXPECT_EQ(state_.downtime_ms, 30U);
  EXPECT_FALSE(state_.is_migrating_in);
}

TEST_F(migrating_guard, an_arrived_guest_is_killed_if_the_vm_reached_the_node_another_way) {
  start("tcg", attempt_generation);
  migration_->start_incoming(new_stream());
  (void)commands();
  (void)qemu_reports("completed");
  decide({.generation = attempt_generation + 2, .node = node_id{1}, .to = {}});
  EXPECT_THAT(commands(), IsEmpty());
  EXPECT_FALSE(keeps_running_);
}

}  // namespace
}  // namespace blixard::vm
