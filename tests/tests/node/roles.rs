//! Roles, as Kafka's tools change them.

use ringmain_access::tokens::testing::Signer;
use ringmain_wire::kafka::create_acls::{AclCreation, CreateAclsRequest};
use ringmain_wire::kafka::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};

use super::copies::{readers, start};
use super::providers::{flags_for, log_in};
use super::tokens::seconds;
use super::{directory, exchange};

/// Kafka's codes.
const USER: i8 = 7;
const LITERAL: i8 = 3;
const ALL: i8 = 2;
const ALLOW: i8 = 3;

#[test]
fn kafka_acls_adds_and_removes_a_member_that_it_names_as_a_principal() {
    let (signer, keys) = (Signer::new("one"), directory());
    let node = start(&flags_for(&signer, keys.path()));
    node.run("acl deny --role temps --operation read --topic payroll\nacl allow --user ann --operation all --cluster");
    let mut connection = log_in(&node, &signer.token("ann", &[], seconds() + 600));
    let member = AclCreation {
        resource_type: USER,
        resource_name: "User:cy",
        resource_pattern_type: LITERAL,
        principal: "Role:temps",
        host: "*",
        operation: ALL,
        permission_type: ALLOW,
    };
    let filter = DeleteAclsFilter {
        resource_type_filter: USER,
        resource_name_filter: Some(member.resource_name),
        pattern_type_filter: LITERAL,
        principal_filter: Some(member.principal),
        host_filter: Some(member.host),
        operation: ALL,
        permission_type: ALLOW,
    };
    exchange(&mut connection, 3, &CreateAclsRequest { creations: vec![member] });
    assert_eq!(readers(&node, "payroll"), [""; 0]);
    exchange(&mut connection, 3, &DeleteAclsRequest { filters: vec![filter] });
    assert_eq!(readers(&node, "payroll"), ["cy"]);
}
