package database

import (
	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
)

const requirements = ops.DataNode | ops.Commit

// Feature declares the operations on databases and users.
func Feature(n *node.Node, createPoint CreatePoint) ops.Feature {
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Implement(api.OpDatabaseCreate, requirements, planDatabase, createDatabase),
			ops.Implement(api.OpDatabaseDrop, requirements, planDatabaseDrop, createPoint.dropDatabase),
			ops.Implement(api.OpUserCreate, requirements, planUser, createUser),
			ops.Implement(api.OpUserPasswd, requirements, planPassword, setPassword),
			ops.Implement(api.OpUserDrop, requirements, planDrop, dropUser),
		},
		Endpoints: []node.Endpoint{
			node.Operator.Allow("GET /v1/databases", node.Replies(n, listDatabases)),
			node.Operator.Allow("GET /v1/users", node.Replies(n, listUsers)),
		},
	}
}
