using TransactionInfo = Orleans.Transactions.TransactionInfo;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// The accesses that wait for the states of one activation, and the works that have caused them. It runs on the
/// scheduler of that activation.
/// </summary>
internal sealed class WaitingAccesses
{
    // The ids of the works' transactions, separated by spaces. A branch has the id of its caller.
    private const string Key = "grainkeeper.works";
    private const int MostWorks = 8;

    private readonly List<(string State, Guid Id, string[] Works, bool IsExclusive, Task Access)> _all = [];

    private static string[] Works => (RequestContext.Get(Key) as string)?.Split(' ') ?? [];

    /// <summary>Marks the next grain call, and the calls that it makes, as caused by these transactions.</summary>
    public static void Mark(IEnumerable<string> transactions) =>
        RequestContext.Set(Key, string.Join(' ', Works.Union(transactions).TakeLast(MostWorks)));

    /// <summary>Notes an access that has just begun.</summary>
    public void Add(string state, TransactionInfo info, bool isUpdate, Task access)
    {
        _all.RemoveAll(earlier => earlier.Access.IsCompleted);
        if (!access.IsCompleted)
        {
            _all.Add((state, info.TransactionId, Works, isUpdate || info.UseExclusiveLock, access));
        }
    }

    /// <summary>Returns the highest kind of waiter behind a reader.</summary>
    /// <param name="state">The name of the state.</param>
    /// <param name="reader">Orleans' id of the reader.</param>
    /// <param name="transaction">The id of the transaction whose work has read.</param>
    public Waiter Find(string state, Guid reader, string transaction) => _all
        .Where(each => each.State == state && each.Id != reader && !each.Access.IsCompleted)
        .Select(each => each.Works is [] ? Waiter.Unmarked
            : !each.Works.Contains(transaction) ? Waiter.None
            : each.IsExclusive ? Waiter.OwnWriter
            : Waiter.OwnReader)
        .DefaultIfEmpty()
        .Max();
}

/// <summary>The kind of call that waits for a state that a work has read.</summary>
[GenerateSerializer, Alias("GrainKeeper.Waiter")]
internal enum Waiter
{
    /// <summary>No call, or only the calls of other works.</summary>
    None = 0,

    /// <summary>A call that names no work. It may come from a called service that does not mark its calls.</summary>
    Unmarked = 1,

    /// <summary>A read that the work has caused. Orleans limits the number of readers that share a lock.</summary>
    OwnReader = 2,

    /// <summary>An update or an exclusive read that the work has caused.</summary>
    OwnWriter = 3,
}
