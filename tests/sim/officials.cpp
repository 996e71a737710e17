#include "tests/sim/officials.hpp"

#include <array>

#include "messages/proto.hpp"
#include "runtime/base/text/hex.hpp"
#include "tests/sim/models/permissions_model.hpp"

namespace blixard::sim {
namespace {

constexpr std::array people{"alice", "bob", "carol"};
constexpr std::array tenants{"shop", "crm", "*"};
constexpr std::uint64_t sessions = 16;
constexpr std::size_t hash_bytes = 32;

}  // namespace

slice officials::next(node_id via, std::int64_t now_ms) {
  const auto how = dice_.below(10);
  pb::Command c;
  if (how == 0 && !invitations_.empty()) {
    c = claim();
  } else if (how < 4 && !sent_.empty()) {
    c = recent(sent_);
    if (how == 1) name_caller(c, via);
  } else {
    c = sent_.emplace_back(fresh(via));
  }
  if (c.has_who()) {
    c.mutable_who()->set_via(via.value());
    c.mutable_who()->set_from("client " + std::to_string(dice_.below(100)));
  }
  // The proposers' clocks differ by more than the lifetime of a join token.
  c.set_time_ms(now_ms + static_cast<std::int64_t>(dice_.below(1500)));
  return to_slice(c);
}

/// Sets a random caller: root on a host, a user with a token or a certificate, or no caller.
void officials::name_caller(pb::Command& c, node_id via) {
  c.clear_who();
  const auto how = dice_.below(16);
  if (how < 4) {
    c.mutable_who()->set_node(via.value());
  } else if (how < 8 && !tokens_.empty()) {
    const auto& token = recent(tokens_);
    c.mutable_who()->set_name(token.name);
    c.mutable_who()->set_token(token.id);
  } else if (how < 15) {
    c.mutable_who()->set_name(people[dice_.below(people.size())]);
  }
}

pb::Command officials::fresh(node_id via) {
  pb::Command c;
  c.set_client(std::string{official} + std::to_string(sent_.size() % sessions));
  c.set_seq(sent_.size() / sessions + 1);
  name_caller(c, via);
  const auto what = dice_.below(20);
  const auto& secrets = dice_.one_in(2) ? tokens_ : invitations_;
  if (what < 7) {
    set_access(*c.mutable_access_set());
  } else if (what < 11) {
    create_token(*c.mutable_token_create());
  } else if (what < 13 && !secrets.empty()) {
    c.set_token_revoke(recent(secrets).id);
  } else if (what == 13) {
    c.mutable_node_drain()->set_node(dice_.between(1, 3));
    c.mutable_node_drain()->set_drain(true);
  } else if (what < 16) {
    c.mutable_node_cordon()->set_node(dice_.between(1, 3));  // uncordons the node
  } else {
    c.mutable_vm_action()->set_tenant(tenants[dice_.below(2)]);
    c.mutable_vm_action()->set_name("web");
    c.mutable_vm_action()->set_action(pb::VM_STOP);
  }
  return c;
}

void officials::set_access(pb::AccessSet& out) {
  const bool is_default_row = dice_.one_in(4);
  out.set_name(is_default_row ? "*" : people[dice_.below(people.size())]);
  if (dice_.one_in(10)) {
    out.set_offboards(out.name() == people[0]);
    return out.set_forget(true);
  }
  if (dice_.one_in(is_default_row ? 2 : 5)) return;  // no tenant: removes all roles of the name
  out.set_tenant(tenants[dice_.below(tenants.size())]);
  out.set_role(static_cast<pb::Role>(dice_.below(pb::ROLE_ADMIN + 1)));
  out.set_existing_user(true);  // the same few people get roles in all tenants
}

void officials::create_token(pb::TokenCreate& out) {
  std::string hash(hash_bytes, 'x');
  for (std::size_t i = 0; i < 3; ++i) hash[i] = static_cast<char>(sent_.size() >> (8 * i));
  const bool invites = dice_.one_in(2);
  out.set_hash(hash);
  if (!invites) out.set_name(people[dice_.below(people.size())]);
  out.set_lasts_seconds(invites ? 1 : 3600);
  (invites ? invitations_ : tokens_).push_back({hex_encode(hash.substr(0, 3)), out.name()});
}

/// Claims a node id. Two hosts compete for each join token.
pb::Command officials::claim() {
  pb::Command c;
  const auto& invitation = recent(invitations_);
  const auto host = invitation.id + (dice_.one_in(3) ? "a" : "b");
  c.mutable_who()->set_node(UINT64_MAX);  // the member that the host has asked
  c.mutable_host_claim()->set_token(invitation.id);
  c.mutable_host_claim()->set_key(host + std::string(hash_bytes - host.size(), 'k'));
  c.mutable_host_claim()->set_address(host);
  return c;
}

}  // namespace blixard::sim
