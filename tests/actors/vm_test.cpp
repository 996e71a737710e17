// Claims about the VM actor: what it reports, how often, and when it may ask for a lease.
#include "actors/host/vm.hpp"

#include <gtest/gtest.h>
#include <poll.h>

#include <filesystem>
#include <fstream>

#include "messages/uuid.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/record.hpp"
#include "tests/actors/stubs.hpp"

namespace blixard::actors::test {
namespace {

namespace fs = std::filesystem;

/// A data directory that is removed in the end.
class directory {
 public:
  directory() { EXPECT_NE(::mkdtemp(path_.data()), nullptr); }
  ~directory() {
    std::error_code ignored;
    fs::remove_all(path_, ignored);
  }
  directory(const directory&) = delete;
  directory& operator=(const directory&) = delete;
  [[nodiscard]] const std::string& path() const { return path_; }

 private:
  std::string path_ = (fs::temp_directory_path() / "blixard-actors-XXXXXX").string();
};

struct managed : member_environment {
  directory data;
  std::unique_ptr<vm::supervisor> supervisor;

  managed() {
    to.router = system.spawn<router_stub>(seen);
    to.raft = system.spawn<raft_stub>(seen);
    published_raft r;
    r.leader = info.self;
    flags.set_raft(r);
  }
  void start() {
    vm::supervisor_options o;
    o.data_dir = data.path();
    supervisor = std::make_unique<vm::supervisor>(std::move(o));
    const auto started = supervisor->start();
    ASSERT_TRUE(started) << started.error().message;
    to.vm = system.spawn<vm_manager>(to, info, *supervisor, *vm::lease_page::open(lease_path()));
  }
  ~managed() {
    caf::anon_send_exit(to.vm, caf::exit_reason::user_shutdown);
    to.vm = nullptr;
    run();
  }
  [[nodiscard]] std::string lease_path() const { return data.path() + "/lease"; }
  [[nodiscard]] vm::lease_value lease() const {
    return vm::lease_page::open_readonly(lease_path())->current();
  }
  void sync(std::uint64_t incarnation, std::vector<vm_ptr> list = {}) {
    caf::anon_send(to.vm, vm_sync{incarnation, std::move(list)});
    run();
  }
  void tick() {
    caf::anon_send(to.vm, tick_atom::value);
    run();
  }
  void observe(std::uint64_t id, pb::Phase phase) {
    auto r = std::make_shared<pb::VmReport_One>();
    r->set_vm(id);
    r->set_phase(phase);
    caf::anon_send(to.vm, vm_observed{std::move(r)});
    run();
  }
  /// The last report that went out.
  pb::Command reported() {
    pb::Command c;
    if (seen.local_requests.empty()) return c;
    EXPECT_TRUE(parse(c, seen.local_requests.back()->body()));
    return c;
  }
  void answer(errc code) {
    pb::Answer a;
    a.set_error(static_cast<std::uint32_t>(code));
    const auto request = seen.local_requests.back()->header().request;
    caf::anon_send(to.vm, local_answer{request, answer_frame(request, a)});
    run();
  }
  /// When this node asked for a lease, the nth time.
  [[nodiscard]] std::uint64_t asked_at(std::size_t nth) const {
    pb::LeaseRenewal r;
    EXPECT_TRUE(parse(r, seen.renewals.at(nth).frame->body()));
    return r.sent_ns();
  }
  void grant(std::uint64_t incarnation, std::uint64_t sent_ns, bool registered = true,
             node_id by = {}, std::uint64_t duration_ms = 6000) {
    pb::LeaseGrant g;
    g.set_incarnation(incarnation);
    g.set_sent_ns(sent_ns);
    g.set_duration_ms(duration_ms);
    g.set_registered(registered);
    caf::anon_send(to.vm,
                   lease_granted{by ? by : info.self,
                                 frame::make({.kind = frame_kind::lease_grant}, to_slice(g))});
    run();
  }
};

// ---------------------------------------------------------------- files

TEST(vm_actor, removes_what_the_cluster_says_and_tells_what_it_keeps) {
  managed m;
  const std::string kept(uuid_bytes, 'k');
  const std::string given_up(uuid_bytes, 'g');
  for (const auto& id : {kept, given_up}) {
    const auto directory = m.data.path() + "/disks/" + uuid_text(id);
    fs::create_directories(directory);
    ASSERT_TRUE(write_file(directory + "/data", "what a guest wrote", false));
  }
  m.start();
  m.info.level = 1;
  auto node = std::make_shared<pb::Node>();
  node->add_removals(given_up);
  caf::anon_send(m.to.vm, vm_sync{5, {}, node});
  m.run();
  pb::Command told;
  for (int i = 0; i < 20'000 && told.node_files().removed().empty(); ++i) {
    ::poll(nullptr, 0, 1);
    m.tick();
    told = m.reported();
  }
  ASSERT_EQ(told.node_files().removed_size(), 1);
  EXPECT_EQ(told.node_files().removed(0), given_up);
  ASSERT_EQ(told.node_files().kept_size(), 1);
  EXPECT_EQ(told.node_files().kept(0).id(), kept);
  EXPECT_TRUE(fs::exists(m.data.path() + "/disks/" + uuid_text(kept) + "/data"));
  EXPECT_FALSE(fs::exists(m.data.path() + "/disks/" + uuid_text(given_up)));
}

// ---------------------------------------------------------------- leases

TEST(vm_actor, asks_for_no_lease_before_it_is_registered) {
  managed m;
  m.start();
  m.tick();
  EXPECT_TRUE(m.seen.renewals.empty());
  m.sync(5);
  ASSERT_EQ(m.seen.renewals.size(), 1U);
  pb::LeaseRenewal r;
  ASSERT_TRUE(parse(r, m.seen.renewals[0].frame->body()));
  EXPECT_EQ(r.incarnation(), 5U);
  EXPECT_EQ(r.node(), m.info.self.value());
}

TEST(vm_actor, asks_for_no_lease_while_a_vm_that_is_not_its_own_may_live) {
  managed m;
  const auto directory = m.data.path() + "/vms/7";
  fs::create_directories(directory);
  // Held as by a guard that was stopped when its lease ran out.
  auto alive = *take_lock(directory + "/" + vm::name_of::lock);
  m.start();
  m.sync(5);
  m.tick();
  EXPECT_TRUE(m.seen.renewals.empty()) << "with a lease that VM could go on, and it runs elsewhere";
  m.grant(5, vm::boottime_ns());
  EXPECT_EQ(m.lease(), vm::lease_value{}) << "nor is one taken that comes unasked";
  alive.reset();
  for (int i = 0; i < 20'000 && m.seen.renewals.empty(); ++i) {
    ::poll(nullptr, 0, 1);
    m.tick();
  }
  EXPECT_EQ(m.seen.renewals.size(), 1U);
  EXPECT_TRUE(fs::exists(directory)) << "what is not deleted keeps its files";
}

TEST(vm_actor, with_a_lease_that_still_runs_nothing_was_placed_elsewhere) {
  managed m;
  const auto directory = m.data.path() + "/vms/7";
  fs::create_directories(directory);
  const auto alive = *take_lock(directory + "/" + vm::name_of::lock);
  vm::lease_page::open(m.lease_path())->extend(4, vm::boottime_ns() + 60'000'000'000);
  m.start();
  m.sync(5);
  EXPECT_EQ(m.seen.renewals.size(), 1U);
}

TEST(vm_actor, a_lease_counts_from_when_it_was_asked_for_and_for_this_incarnation_only) {
  managed m;
  m.start();
  m.sync(5);
  m.sync(5);
  const auto before = m.asked_at(0);
  const auto sent = m.asked_at(1);
  m.grant(4, sent);
  m.grant(5, sent, false);
  EXPECT_EQ(m.lease(), vm::lease_value{});
  m.grant(5, sent);
  EXPECT_EQ(m.lease(), (vm::lease_value{5, sent + 6'000'000'000}));
  m.grant(5, before);
  EXPECT_EQ(m.lease().deadline_ns, sent + 6'000'000'000) << "a late grant takes nothing back";
}

TEST(vm_actor, a_lease_is_granted_by_whom_it_was_asked_for_and_to_this_question_only) {
  managed m;
  m.start();
  m.sync(5);
  const auto sent = m.asked_at(0);
  m.grant(5, sent, true, node_id{9});
  m.grant(5, sent + 3600'000'000'000);
  EXPECT_EQ(m.lease(), vm::lease_value{});
  m.grant(5, sent);
  EXPECT_EQ(m.lease().deadline_ns, sent + 6'000'000'000);
}

TEST(vm_actor, takes_a_longer_lease_only_for_the_time_that_the_node_is_away) {
  managed m;
  m.start();
  m.sync(5);
  const auto first = m.asked_at(0);
  m.grant(5, first, true, {}, 60'000);
  EXPECT_EQ(m.lease().deadline_ns, first + 6'000'000'000);
  m.info.plan = stop_plan::asked;
  caf::anon_send(m.to.vm, pause_atom::value);
  m.run();
  ASSERT_EQ(m.seen.renewals.size(), 2U) << "at once";
  m.grant(5, m.asked_at(1));
  EXPECT_EQ(m.info.plan, stop_plan::asked) << "that was no longer one";
  m.grant(5, m.asked_at(1), true, {}, 60'000);
  EXPECT_EQ(m.lease().deadline_ns, m.asked_at(1) + 60'000'000'000);
  EXPECT_EQ(m.info.plan, stop_plan::granted);
}

// ---------------------------------------------------------------- reports

TEST(vm_actor, what_was_seen_is_reported_until_it_is_acknowledged) {
  managed m;
  m.start();
  m.observe(1, pb::PHASE_RUNNING);
  EXPECT_TRUE(m.seen.local_requests.empty()) << "nobody knows this process yet";
  m.sync(5);
  ASSERT_EQ(m.seen.local_requests.size(), 1U);
  EXPECT_EQ(m.reported().vm_report().vms(0).phase(), pb::PHASE_RUNNING);
  EXPECT_GT(m.reported().time_ms(), 0);
  m.tick();
  EXPECT_EQ(m.seen.local_requests.size(), 1U) << "one at a time";
  m.answer(errc::no_leader);
  m.tick();
  ASSERT_EQ(m.seen.local_requests.size(), 2U) << "again";
  m.answer(errc::ok);
  m.tick();
  EXPECT_EQ(m.seen.local_requests.size(), 2U);
}

TEST(vm_actor, a_newer_report_takes_the_place_of_one_that_got_lost) {
  managed m;
  m.start();
  m.sync(5);
  m.observe(1, pb::PHASE_STARTING);
  m.observe(1, pb::PHASE_RUNNING);
  m.observe(2, pb::PHASE_FAILED);
  m.answer(errc::timeout);
  m.tick();
  const auto c = m.reported();
  ASSERT_EQ(c.vm_report().vms_size(), 2);
  EXPECT_EQ(c.vm_report().vms(0).vm(), 1U);
  EXPECT_EQ(c.vm_report().vms(0).phase(), pb::PHASE_RUNNING);
  EXPECT_EQ(c.vm_report().vms(1).vm(), 2U);
}

TEST(vm_actor, a_flood_of_reports_goes_out_in_pieces) {
  managed m;
  m.start();
  m.sync(5);
  m.observe(1, pb::PHASE_RUNNING);
  for (std::uint64_t id = 2; id <= 301; ++id) m.observe(id, pb::PHASE_RUNNING);
  std::size_t seen = 0;
  std::size_t commands = 0;
  while (m.seen.local_requests.size() > commands) {
    ++commands;
    seen += static_cast<std::size_t>(m.reported().vm_report().vms_size());
    EXPECT_LE(m.reported().vm_report().vms_size(), 256);
    m.answer(errc::ok);
  }
  EXPECT_EQ(seen, 301U);
  EXPECT_EQ(commands, 3U);
}

// ---------------------------------------------------------------- consoles

TEST(vm_actor, a_console_is_read_on_from_where_the_answer_before_ended) {
  managed m;
  const auto directory = m.data.path() + "/vms/7";
  fs::create_directories(directory);
  const auto console = directory + "/" + vm::name_of::console;
  ASSERT_TRUE(write_file(console, "a\na\na\n", false));
  m.start();
  const auto ask = [&](const std::string& after) {
    caf::anon_send(m.to.vm, logs_request{.vm = 7, .lines = 2, .after = after});
    m.run();
    pb::Answer a;
    EXPECT_TRUE(parse(a, m.seen.answers.back().frame->body()));
    return a.lines();
  };
  const auto first = ask("");
  EXPECT_EQ(first.lines_size(), 2);
  EXPECT_EQ(ask(first.next()).lines_size(), 0);
  std::ofstream{console, std::ios::app} << "a\na\na\n";
  const auto second = ask(first.next());
  EXPECT_EQ(second.lines_size(), 3) << "all that came, also where it repeats";
  EXPECT_FALSE(second.skipped() || second.partial());
  EXPECT_TRUE(ask("of another node").skipped());
}

}  // namespace
}  // namespace blixard::actors::test
