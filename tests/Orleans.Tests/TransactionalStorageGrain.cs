using Microsoft.Extensions.DependencyInjection;
using Orleans.GrainDirectory;
using Orleans.Storage;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Tests;

/// <summary>
/// A grain that calls the storage of a transactional state as Orleans' transactions do, because Orleans allows only
/// grains to do that. The grain's key names the storage provider; <c>default</c> selects the default provider.
/// </summary>
public interface ITransactionalStorageGrain : IGrainWithStringKey
{
    /// <summary>Stores random changes, and compares the stored state with a model after each one.</summary>
    /// <remarks>On a busy machine, the steps of the long check need more than the default timeout.</remarks>
    [ResponseTimeout("00:05:00")]
    Task CompareWithModelAsync(int steps);

    /// <summary>Stores changes with outdated ETags.</summary>
    Task StoreOutdatedAsync();

    /// <summary>Stores a change after this activation was deleted from the grain directory.</summary>
    Task StoreUnregisteredAsync();
}

/// <summary>See <see cref="ITransactionalStorageGrain"/>.</summary>
public sealed class TransactionalStorageGrain(INamedTransactionalStateStorageFactory factory) : Grain, ITransactionalStorageGrain
{
    public async Task CompareWithModelAsync(int steps)
    {
        var random = new Random(1);
        var storage = Open("model");
        var pending = new SortedDictionary<long, PendingTransactionState<Text>>();
        var (tag, committed, committedUpTo, metadata) = ((string?)null, string.Empty, 0L, new TransactionalStateMetaData());
        await CompareAsync();
        for (var step = 0; step < steps; step++)
        {
            // Prepared states replace others with the same number. Their numbers have no gaps.
            long? abortAfter = random.Next(3) == 0 ? committedUpTo + random.Next(pending.Count + 1) : null;
            foreach (var aborted in pending.Keys.Where(number => number > abortAfter).ToList())
            {
                pending.Remove(aborted);
            }

            var prepared = Enumerable.Range(random.Next(pending.Count + 1), random.Next(10) == 0 ? 100 : random.Next(4)).Select(i => State(committedUpTo + 1 + i)).ToList();
            prepared.ForEach(p => pending[p.SequenceId] = p);
            long? commitUpTo = null;
            if (pending.Count > 0 && random.Next(2) == 0)
            {
                commitUpTo = committedUpTo + 1 + random.Next(pending.Count);
                committed = pending[commitUpTo.Value].State.Value;
                committedUpTo = commitUpTo.Value;
                foreach (var obsolete in pending.Keys.Where(number => number <= commitUpTo).ToList())
                {
                    pending.Remove(obsolete);
                }
            }

            if (random.Next(2) == 0)
            {
                var records = Enumerable.Range(0, random.Next(3)).ToDictionary(_ => Guid.NewGuid(), _ => new CommitRecord { Timestamp = Now(), WriteParticipants = [Participant("a"), Participant("b")] });
                metadata = new TransactionalStateMetaData { TimeStamp = Now(), CommitRecords = records };
            }

            var next = await storage.Store(tag, metadata, prepared, commitUpTo, abortAfter);
            Assert.NotEqual(tag, next);
            tag = next;
            await CompareAsync();
        }

        // Reads with another instance, as another activation does.
        async Task CompareAsync()
        {
            var stored = await Open("model").Load();
            Assert.Equal((tag, committed, committedUpTo, metadata.TimeStamp), (stored.ETag, stored.CommittedState.Value, stored.CommittedSequenceId, stored.Metadata.TimeStamp));
            Assert.Equal(pending.Values.Select(TextOf), stored.PendingStates.Select(TextOf));
            Assert.Equal(metadata.CommitRecords.Select(TextOf), stored.Metadata.CommitRecords.Select(TextOf));
            if (tag is null)
            {
                await storage.Load();
            }
        }
    }

    public async Task StoreOutdatedAsync()
    {
        var (first, second) = (Open("outdated"), Open("outdated"));
        var metadata = (await first.Load()).Metadata;
        await second.Load();
        var tag = await first.Store(null, metadata, [State(1)], null, null);
        await Assert.ThrowsAsync<InconsistentStateException>(() => second.Store(null, metadata, [State(1), State(2)], 2, null));
        await Assert.ThrowsAnyAsync<Exception>(() => first.Store("0.99", metadata, [State(2)], null, null));
        var loaded = await second.Load();
        Assert.Equal((tag, 0, 1), (loaded.ETag, loaded.CommittedSequenceId, loaded.PendingStates.Count));
        await second.Store(tag, metadata, null, 1, null);
        await Assert.ThrowsAsync<InconsistentStateException>(() => first.Store(tag, metadata, null, null, 0));
        Assert.Equal(1, (await first.Load()).CommittedSequenceId);
    }

    public async Task StoreUnregisteredAsync()
    {
        var storage = Open("unregistered");
        var metadata = (await storage.Load()).Metadata;
        var tag = await storage.Store(null, metadata, [State(1)], null, null);
        await ServiceProvider.GetRequiredKeyedService<IGrainDirectory>(GrainDirectoryAttribute.DEFAULT_GRAIN_DIRECTORY).Unregister(GrainContext.Address);
        await Assert.ThrowsAsync<InconsistentStateException>(() => storage.Store(tag, metadata, null, 1, null));
        Assert.Equal(0, (await storage.Load()).CommittedSequenceId);
    }

    private static DateTime Now() => DateTime.UtcNow;

    private static string TextOf(PendingTransactionState<Text> state) => $"{state.SequenceId} {state.TransactionId} {state.TimeStamp:O} {TextOf(state.TransactionManager)} {state.State.Value}";

    private static string TextOf(KeyValuePair<Guid, CommitRecord> record) => $"{record.Key} {record.Value.Timestamp:O} {string.Join(',', record.Value.WriteParticipants.Select(TextOf))}";

    private static string TextOf(ParticipantId participant) => $"{participant.Name} {participant.Reference?.GrainId} {participant.SupportedRoles}";

    private ITransactionalStateStorage<Text> Open(string name) => factory.Create<Text>(this.GetPrimaryKeyString() is var provider && provider == "default" ? null : provider, name);

    private ParticipantId Participant(string name) => new(name, GrainContext.GrainReference, ParticipantId.Role.Resource | ParticipantId.Role.Manager);

    private PendingTransactionState<Text> State(long number)
    {
        var id = Guid.NewGuid().ToString();
        return new PendingTransactionState<Text>
        {
            SequenceId = number, TransactionId = id, TimeStamp = Now(), TransactionManager = number % 2 == 0 ? default : Participant("manager"), State = new Text { Value = $"state {number} of {id}" },
        };
    }
}
