using GrainKeeper.Common.AtomicCommit.Grains;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>Reports the reads and writes of each transactional state to its driver.</summary>
/// <remarks>
/// An unapplied commit or reader is stored as an entry of the state's CommitRecords, with the record's id and no
/// participants.
/// </remarks>
internal sealed class ObservedStorageFactory(
    INamedTransactionalStateStorageFactory inner, IGrainContextAccessor accessor, SiloEnlistment silo)
    : INamedTransactionalStateStorageFactory
{
    // The stored timestamp of an unapplied transaction that has only read the state, with a shared lock.
    private static readonly DateTime SharedMark = DateTime.UnixEpoch;

    public ITransactionalStateStorage<TState> Create<TState>(string? storageName, string stateName)
        where TState : class, new()
    {
        var context = accessor.GrainContext;
        if (context.GetComponent<StateDrivers>() is not { } states)
        {
            context.SetComponent(states = []);
            context.SetComponent<IEnlistedGrain>(new EnlistedGrain(context.GrainId, states));
        }

        // A read through Orleans' own instance would give an outdated activation the current ETag.
        var driver = new EnlistedStateDriver(context, stateName, silo, async () => Describe(await Open().Load()));
        if (!states.TryAdd(stateName, driver))
        {
            return Open();
        }

        var fenced = new FencedStorage<TState>(Open());
        driver.TryFenceAsync = fenced.TryFenceAsync;
        return new Observed<TState>(fenced, driver);

        ITransactionalStateStorage<TState> Open() =>
            new SeparateStorage<TState>(inner.Create<TState>(storageName, stateName));
    }

    // Orleans ignores the same versions.
    private static StoredVersions Describe<TState>(TransactionalStorageLoadResponse<TState> stored)
        where TState : class, new() => new(
        stored.CommittedSequenceId,
        stored.Metadata.TimeStamp,
        [.. stored.PendingStates
            .Where(p => p.SequenceId > stored.CommittedSequenceId && p.TransactionManager.Reference is not null)
            .Select(Describe)])
        {
            Unapplied = [.. stored.Metadata.CommitRecords.Where(IsUnapplied).Select(Describe)],
        };

    // Orleans lists the commits that other participants may still lack. Its own entries name these participants.
    private static bool IsUnapplied(KeyValuePair<Guid, CommitRecord> commit) =>
        commit.Value.WriteParticipants is null or [];

    // A serializer may move the timestamp to another time zone.
    private static UnappliedTransaction Describe(KeyValuePair<Guid, CommitRecord> commit) =>
        new(commit.Key.ToString(), IsShared: (commit.Value.Timestamp - SharedMark).Duration() < TimeSpan.FromDays(1));

    private static TransactionalStateMetaData With(
        TransactionalStateMetaData metadata, List<UnappliedTransaction> unapplied)
    {
        var commits = metadata.CommitRecords.Where(c => !IsUnapplied(c)).ToDictionary();

        // Orleans' serializers write a repeated object as a short reference. It must follow its target, even in a
        // storage that sorts the keys of JSON.
        var shared = new CommitRecord { Timestamp = SharedMark, WriteParticipants = [] };
        foreach (var (id, isShared) in unapplied.OrderBy(t => t.RecordId, StringComparer.Ordinal))
        {
            commits[Guid.Parse(id)] =
                isShared ? shared : new() { Timestamp = metadata.TimeStamp, WriteParticipants = [] };
        }

        return new() { TimeStamp = metadata.TimeStamp, CommitRecords = commits };
    }

    private static PendingVersion Describe<TState>(PendingTransactionState<TState> version)
        where TState : class, new()
    {
        var record = EnlistedStateDriver.FindRecord(version.TransactionManager.Name);
        var id = record is null ? Guid.Empty : Guid.Parse(version.TransactionId);
        return new PendingVersion(version.SequenceId, version.TimeStamp, id, record);
    }

    private sealed class Observed<TState>(ITransactionalStateStorage<TState> storage, EnlistedStateDriver driver)
        : ITransactionalStateStorage<TState>
        where TState : class, new()
    {
        private int _loads;

        public async Task<TransactionalStorageLoadResponse<TState>> Load()
        {
            driver.OnLoading();
            var number = ++_loads;
            var stored = await storage.Load();
            if (number != _loads)
            {
                // After a failed load, each waiting call starts another. Orleans would queue the versions of all.
                throw new OrleansTransactionTransientFailureException(string.Empty, "the state is loading: try again");
            }

            if (Describe(stored).FindOrphans() is { Count: > 0 } orphans)
            {
                var others = stored.PendingStates.Where(p => !orphans.Contains(p.SequenceId)).ToList();
                stored = new(stored.ETag, stored.CommittedState, stored.CommittedSequenceId, stored.Metadata, others);
            }

            driver.OnLoaded(Describe(stored));
            var own = With(stored.Metadata, []);
            return new(stored.ETag, stored.CommittedState, stored.CommittedSequenceId, own, stored.PendingStates);
        }

        public async Task<string> Store(
            string? expectedETag,
            TransactionalStateMetaData metadata,
            List<PendingTransactionState<TState>>? statesToPrepare,
            long? commitUpTo,
            long? abortAfter)
        {
            var prepared = statesToPrepare?.ConvertAll(Describe) ?? [];
            driver.NoteStoring(prepared);
            var unapplied = driver.UnappliedAfter(commitUpTo);
            metadata = unapplied.Count > 0 ? With(metadata, unapplied) : metadata;
            if (driver.FindOmittedAbort(prepared, commitUpTo, abortAfter) is { } last)
            {
                // In a single write, a storage might also abort the new versions. Neither write commits anything.
                expectedETag = await WriteAsync([], null, last);
                driver.OnStored([], null, last, unapplied);
            }

            driver.OnStoring(prepared, commitUpTo, abortAfter);
            var tag = await WriteAsync(statesToPrepare, commitUpTo, abortAfter);
            driver.NoteStoring(null);
            driver.OnStored(prepared, commitUpTo, abortAfter, unapplied);
            return tag;

            async Task<string> WriteAsync(List<PendingTransactionState<TState>>? versions, long? commit, long? abort)
            {
                try
                {
                    return await storage.Store(expectedETag, metadata, versions, commit, abort);
                }
                catch (Exception e)
                {
                    driver.OnStoreFailed(e);
                    throw;
                }
            }
        }
    }
}
