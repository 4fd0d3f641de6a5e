//! DescribeAcls (29), CreateAcls (30) and DeleteAcls (31): this broker has no ACLs, and responds as
//! Kafka does without an authorizer. MirrorMaker and other tools know that error, and go on.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use kafka_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsResponse,
};

use crate::api::{Pending, encode, ready};

const ERROR: ResponseError = ResponseError::SecurityDisabled;
const WHY: &str = "This broker has no ACLs: every user may do everything";

pub fn describe(version: i16) -> Pending {
    let response = DescribeAclsResponse::default()
        .with_error_code(ERROR.code())
        .with_error_message(Some(WHY.into()));
    ready(encode(&response, version))
}

pub fn create(version: i16, request: &CreateAclsRequest) -> Pending {
    let refused = AclCreationResult::default()
        .with_error_code(ERROR.code())
        .with_error_message(Some(WHY.into()));
    let response =
        CreateAclsResponse::default().with_results(vec![refused; request.creations.len()]);
    ready(encode(&response, version))
}

pub fn delete(version: i16, request: &DeleteAclsRequest) -> Pending {
    let refused = DeleteAclsFilterResult::default()
        .with_error_code(ERROR.code())
        .with_error_message(Some(WHY.into()));
    let response =
        DeleteAclsResponse::default().with_filter_results(vec![refused; request.filters.len()]);
    ready(encode(&response, version))
}
