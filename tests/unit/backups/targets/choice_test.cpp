// A restore may use the listing that has just chosen its backup, and no other.
#include "runtime/backups/targets/target_requests.hpp"
#include "tests/unit/backups/targets/fake_restic.hpp"

namespace blixard::backups {
namespace {

TEST_F(runs, a_listing_serves_one_restore_of_the_same_backup_with_the_same_secrets) {
  restic(R"("catalog snapshots"*) echo '[{"id":"aa","tags":["store=shop/web.1"]}]' ;;
"web.1 snapshots"*) echo '[{"id":"bb","tags":["good","policy=nightly","taken=5000"]}]' ;;
*" dump"*) printf manifest ;;)");
  pb::BackupFetch same;
  same.set_tenant("shop");
  same.set_vm("web");
  same.set_store("shop/web.1");
  same.set_taken("1970-01-01 00:00:05Z");
  *same.mutable_from() = work.target;
  std::vector others(5, same);
  others[0].set_tenant("default");
  others[1].set_vm("db");
  others[2].set_store("shop/web.2");
  others[3].set_taken("1970-01-01 00:00:04Z");
  others[4].mutable_from()->set_secrets("RESTIC_PASSWORD=guess");

  target_requests all;
  pb::StoreErrand request;
  *request.mutable_target() = work.target;
  request.mutable_list()->set_tenant("shop");
  request.mutable_list()->set_vm("web");
  request.mutable_list()->set_newest(true);
  const auto choice_for = [&](const pb::BackupFetch& wanted) {
    request.set_id(request.id() + 1);
    EXPECT_TRUE(eventually([&] { return all.ask(request, "alice", {}).value().ended(); }));
    return all.take_choice(wanted);
  };
  for (const auto& other : others) EXPECT_FALSE(choice_for(other).ended()) << other.DebugString();
  EXPECT_EQ(choice_for(same).manifest(), "manifest");
  EXPECT_FALSE(all.take_choice(same).ended());
}

}  // namespace
}  // namespace blixard::backups
