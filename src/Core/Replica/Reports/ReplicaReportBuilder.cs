using System.Text;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Reports;

/// <summary>Builds lists for administrators. Their length is limited, because clients wait while they are built.</summary>
internal sealed class ReplicaReportBuilder(string tree, ReplicaState state, ConnectedClients connections, bool skipAcl)
{
    public ReplicaReport Build(ReplicaReportParts parts, int limit, LeaderReport? leader, IReadOnlyList<Txn> logged)
    {
        var entryLimit = new EntryLimit(limit);
        var visibility = new Visibility(Credentials.None, skipAcl || parts.HasFlag(ReplicaReportParts.ProtectedPaths));
        return new ReplicaReport
        {
            Sessions = parts.HasFlag(ReplicaReportParts.Sessions) ? Sessions(entryLimit) : [],
            Ephemerals = parts.HasFlag(ReplicaReportParts.Ephemerals) ? Ephemerals(entryLimit, visibility) : [],
            SessionsWithEphemerals = state.Tree.Store.AutoDeleted.Sessions.Count,
            Watches = parts.HasFlag(ReplicaReportParts.Watches) ? Watches(entryLimit, visibility) : [],
            Watchers = connections.Watches.WatcherCount,
            WatchedPaths = connections.Watches.PathCount,
            TotalWatches = connections.Watches.Count,
            InDoubt = parts.HasFlag(ReplicaReportParts.InDoubt) ? InDoubt(entryLimit) : [],
            UnfinishedTransactions = parts.HasFlag(ReplicaReportParts.UnfinishedTransactions) ? [.. UnfinishedTransactionReport.Of(state.TransactionRecordTable, logged, TreeResourceManager.RoleOf(tree)).TakeWhile(_ => entryLimit.Take())] : [],
            Trees = parts.HasFlag(ReplicaReportParts.Trees) && tree == SystemPaths.RootTree ? [.. TreeList.Of(state).TakeWhile(_ => entryLimit.Take())] : [],
            IsCut = entryLimit.IsCut,
            Digests = parts.HasFlag(ReplicaReportParts.Digests) ? [.. state.Tree.Digest?.Log ?? []] : [],
            Leader = leader,
        };
    }

    private List<InDoubtTransaction> InDoubt(EntryLimit entryLimit)
    {
        var list = new List<InDoubtTransaction>();
        var self = TreeResourceManager.RoleOf(tree);
        var own = state.TransactionRecordTable.Unsettled.Where(c => c.Key.Role == self && !c.IsFinished);
        foreach (var role in own.OrderBy(c => c.Key.Id))
        {
            if (TreeResourceManager.PreparedOf(role) is not { } prepared)
            {
                continue;
            }

            if (!entryLimit.Take())
            {
                break;
            }

            var decided = role.Records().OfType<TransactionRecord.Decided>().FirstOrDefault();
            list.Add(new InDoubtTransaction(role.Key.Id, prepared.Descriptor, decided?.Decision, UnfinishedTransactionReport.PathsOf(prepared)));
        }

        return list;
    }

    private KeyValuePair<long, int>[] Sessions(EntryLimit entryLimit)
    {
        var all = state.Sessions.ToSortedArray();
        return [.. all.TakeWhile(_ => entryLimit.Take())];
    }

    private List<KeyValuePair<long, IReadOnlyList<string>>> Ephemerals(EntryLimit entryLimit, Visibility visibility)
    {
        var list = new List<KeyValuePair<long, IReadOnlyList<string>>>();
        foreach (var session in state.Tree.SessionsWithEphemerals)
        {
            var paths = new List<string>();
            foreach (var node in state.Tree.EphemeralsOf(session))
            {
                if (!entryLimit.Take())
                {
                    break;
                }

                if (visibility.MaySeeName(state, node.Path))
                {
                    paths.Add(Encoding.UTF8.GetString(node.Path));
                }
            }

            if (paths.Count == 0 && entryLimit.IsCut)
            {
                break;
            }

            paths.Sort(StringComparer.Ordinal);
            list.Add(new(session, paths));
        }

        return list;
    }

    private List<KeyValuePair<long, IReadOnlyList<string>>> Watches(EntryLimit entryLimit, Visibility visibility)
    {
        var list = new List<KeyValuePair<long, IReadOnlyList<string>>>();
        foreach (var client in connections.OpenBySession())
        {
            if (connections.Watches.CountOf(client.Id.Value) == 0)
            {
                continue;
            }

            var paths = new List<string>();
            connections.Watches.Visit(client.Id.Value, (path, _) =>
            {
                if (entryLimit.Take() && visibility.MaySeeName(state, path))
                {
                    paths.Add(Encoding.UTF8.GetString(path));
                }
            });
            if (paths.Count == 0 && entryLimit.IsCut)
            {
                break;
            }

            paths.Sort(StringComparer.Ordinal);
            list.Add(new(client.SessionId, paths));
        }

        return list;
    }

    private sealed class EntryLimit(int left)
    {
        private int _left = left;

        public bool IsCut { get; private set; }

        public bool Take()
        {
            if (_left == 0)
            {
                IsCut = true;
                return false;
            }

            _left--;
            return true;
        }
    }
}
