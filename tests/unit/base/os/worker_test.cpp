// Tests the worker at its bounds, without threads from the host, while it is stuck, and at a stop.
#include "runtime/base/os/worker.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <pthread.h>

#include <array>
#include <atomic>
#include <future>
#include <latch>
#include <memory>
#include <string>
#include <vector>

namespace blixard {
namespace {

/// Makes every new thread fail, with a stack that no address space can hold.
class thread_shortage {
 public:
  thread_shortage() {
    ::pthread_getattr_default_np(&before_);
    pthread_attr_t huge;
    ::pthread_attr_init(&huge);
    ::pthread_attr_setstacksize(&huge, std::size_t{1} << 60U);
    ::pthread_setattr_default_np(&huge);
    ::pthread_attr_destroy(&huge);
  }
  ~thread_shortage() {
    ::pthread_setattr_default_np(&before_);
    ::pthread_attr_destroy(&before_);
  }

 private:
  pthread_attr_t before_{};
};

/// A job that blocks like one whose drive hangs. Declare it before its worker.
struct hung_job {
  std::latch has_begun{1};
  std::latch may_end{1};

  [[nodiscard]] worker::job job() {
    return [this] {
      has_begun.count_down();
      may_end.wait();
    };
  }
};

tl::expected<std::string, error> name_of_thread() {
  std::array<char, 16> name{};
  ::pthread_getname_np(::pthread_self(), name.data(), name.size());
  return name.data();
}

TEST(worker, a_thread_has_its_name_and_makes_room_before_it_answers) {
  worker one{"blixard-test"};
  for (int i = 0; i < 200; ++i) ASSERT_EQ(one.ask(name_of_thread).get(), "blixard-test");
}

TEST(worker, refuses_a_thread_beyond_its_bound_and_after_a_stop) {
  hung_job hung;
  worker one{"test"};
  ASSERT_TRUE(one.start(hung.job()));
  EXPECT_EQ(one.ask(name_of_thread).get().error().code, errc::overloaded);
  hung.may_end.count_down();
  one.stop();
  EXPECT_EQ(one.start([] {}).error().code, errc::unavailable);
}

TEST(worker, runs_posted_jobs_in_order_and_refuses_those_beyond_its_bound) {
  hung_job hung;
  std::vector<int> done;
  worker queue{"test", {.queued = 3}};
  ASSERT_TRUE(queue.post(hung.job()));
  hung.has_begun.wait();
  for (int i = 0; i < 3; ++i) EXPECT_TRUE(queue.post([&done, i] { done.push_back(i); }));
  EXPECT_EQ(queue.post([] {}).error().code, errc::overloaded);
  EXPECT_FALSE(queue.drain(std::chrono::milliseconds{1}));
  hung.may_end.count_down();
  EXPECT_TRUE(queue.drain(worker::forever));
  EXPECT_THAT(done, testing::ElementsAre(0, 1, 2));
}

TEST(worker, posted_jobs_run_side_by_side_on_its_threads) {
  std::latch all{3};
  worker pool{"test", {.threads = 3, .queued = 3}};
  for (int i = 0; i < 3; ++i) EXPECT_TRUE(pool.post([&all] { all.arrive_and_wait(); }));
  EXPECT_TRUE(pool.drain(worker::forever));
}

TEST(worker, a_stop_ends_every_wait_and_drops_the_queue) {
  std::atomic<int> ended{0};
  std::latch has_begun{1};
  std::mutex mutex;
  const auto held = std::make_shared<int>();
  worker all{"test", {.threads = 4}};
  worker queue{"test", {.queued = 1}};
  EXPECT_TRUE(all.start([&] { ended += all.sleep(worker::forever) ? 0 : 1; }));
  EXPECT_TRUE(all.start([&] { ended += all.wait() ? 0 : 1; }));
  EXPECT_TRUE(all.start([&] {
    std::unique_lock lock{mutex};
    ended += all.wait(lock, worker::forever, [] { return false; }) ? 0 : 1;
  }));
  EXPECT_TRUE(all.start([&] {
    pollfd woken{all.wake_fd(), POLLIN, 0};
    ended += ::poll(&woken, 1, -1);
  }));
  all.stop();
  EXPECT_EQ(ended, 4);

  EXPECT_TRUE(queue.post([&] {
    has_begun.count_down();
    queue.sleep(worker::forever);
  }));
  has_begun.wait();
  EXPECT_TRUE(queue.post([held] { ADD_FAILURE() << "a queued job ran after the stop"; }));
  queue.stop();
  EXPECT_EQ(held.use_count(), 1);
}

TEST(worker, a_wake_before_the_wait_is_not_lost) {
  worker one{"test"};
  one.wake();
  pollfd woken{one.wake_fd(), POLLIN, 0};
  EXPECT_EQ(::poll(&woken, 1, 0), 1);
  EXPECT_TRUE(one.wait());
}

TEST(worker, a_thread_that_the_host_refuses_is_an_error) {
  worker fresh{"blixard-test", {.queued = 1}};
  hung_job hung;
  worker pool{"test", {.threads = 2, .queued = 1}};
  ASSERT_TRUE(pool.post(hung.job()));
  hung.has_begun.wait();
  {
    const thread_shortage shortage;
    const auto why = fresh.ask(name_of_thread).get().error();
    EXPECT_THAT(why.message, testing::StartsWith("cannot start a thread for blixard-test: "));
    EXPECT_THAT(why.hint, testing::HasSubstr("TasksMax"));
    EXPECT_FALSE(fresh.post([] {}));
    EXPECT_TRUE(pool.post([] {})) << "the thread that it has will run the job";
  }
  hung.may_end.count_down();
  EXPECT_TRUE(pool.drain(worker::forever));
  EXPECT_TRUE(fresh.ask(name_of_thread).get());
}

TEST(worker, a_job_that_waits_for_a_thread_is_reported_and_retried) {
  std::latch has_run{1};
  worker patient{"patient"};
  {
    const thread_shortage shortage;
    worker{"stopped"}.start_or_retry([] { ADD_FAILURE() << "it ran after its worker was gone"; });
    patient.start_or_retry([&] { has_run.count_down(); });
    const auto stuck = worker::check_all(0);
    EXPECT_EQ(stuck.name, "patient");
    EXPECT_TRUE(stuck.has_no_thread);
  }
  EXPECT_EQ(worker::check_all(0).name, "");
  has_run.wait();
}

TEST(worker, is_stuck_only_while_it_neither_waits_nor_advances) {
  constexpr auto limit_ms = thread_watch::stuck_after_ms;
  std::array<hung_job, 3> steps;
  worker one{"slow"};
  ASSERT_TRUE(one.start([&] {
    steps[0].job()();
    thread_watch::progress();
    steps[1].job()();
    const thread_watch::idle waiting;
    steps[2].job()();
  }));
  steps[0].has_begun.wait();
  EXPECT_EQ(worker::check_all(1000).name, "");
  EXPECT_EQ(worker::check_all(999 + limit_ms).name, "");
  const auto stuck = worker::check_all(1000 + limit_ms);
  EXPECT_EQ(stuck.name, "slow");
  EXPECT_EQ(stuck.seconds, 60U);
  for (std::size_t i = 1; i < steps.size(); ++i) {
    steps[i - 1].may_end.count_down();
    steps[i].has_begun.wait();
    EXPECT_EQ(worker::check_all(2 * i * limit_ms).name, "");
  }
  EXPECT_EQ(worker::check_all(100 * limit_ms).name, "");
  steps[2].may_end.count_down();
}

}  // namespace
}  // namespace blixard
