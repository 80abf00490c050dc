-- Receipt: prove that a failover has lost nothing; see receipt.go. It needs info.lua.
-- Reply    " receipt <old replication ID><run ID><new replication ID>" if this server is a replica
--          that has followed a promotion by partial resynchronization, and otherwise empty
-- A full resynchronization clears the old ID or, if it preceded the promotion, the backlog.
local replication = info('replication')
local old, new = shortID(replication, 'master_replid2'), shortID(replication, 'master_replid')
local process = shortID(info('server'), 'run_id')
local continued = number(replication, 'repl_backlog_first_byte_offset') < number(replication, 'second_repl_offset')
return has(replication, 'role:slave') and continued and old and new and process and ' receipt ' .. old .. process .. new or ''
