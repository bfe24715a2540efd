using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Simulation.Library;

/// <summary>Rows with a number each. Reads return committed values, and a prepared transaction locks its row.</summary>
internal sealed class ModelDatabase(string name, EventLoop loop) : IRecoverableDatabase
{
    private readonly Dictionary<string, (int Value, int Writes)> _rows = [];
    private readonly Dictionary<string, (string Key, int Value, long Since)> _prepared = [];
    private readonly HashSet<string> _ended = [];
    private HashSet<string> _recovered = [];

    public string Name => name;

    public long DownUntil { get; set; }

    public IEnumerable<string> Prepared => _prepared.Keys;

    /// <summary>The branches that a participant or a program has begun to commit.</summary>
    public HashSet<string> Decided { get; } = [];

    private bool IsUp => loop.Now >= DownUntil;

    public (int Value, int Writes) Read(string key) => _rows.GetValueOrDefault(key);

    public void Store(string key, int value) => _rows[key] = (value, Read(key).Writes + 1);

    public bool IsCommitting(string key) => _prepared.Any(p => p.Value.Key == key && Decided.Contains(p.Key));

    public bool TryPrepare(string branch, string key, int value) =>
        IsUp && !_ended.Contains(branch) && _prepared.Values.All(p => p.Key != key)
        && _prepared.TryAdd(branch, (key, value, loop.Now));

    public bool TryFinish(string branch, bool commit)
    {
        if (IsUp && _ended.Add(branch) && _prepared.Remove(branch, out var change) && commit)
        {
            Store(change.Key, change.Value);
        }

        return IsUp;
    }

    /// <summary>Returns the rows that the prepared branches of a transaction have written.</summary>
    public IEnumerable<string> KeysOf(string id) =>
        _prepared.Where(p => p.Key.StartsWith(id, StringComparison.Ordinal)).Select(p => p.Value.Key);

    /// <summary>Restarts the server, which cannot distinguish that from a restore.</summary>
    public void Crash(long downUntil) => (DownUntil, _recovered) = (downUntil, [.. Prepared]);

    /// <summary>Returns the action that restores the present state.</summary>
    public Action BackUp()
    {
        var (rows, prepared) = (_rows.ToList(), _prepared.ToList());
        return () =>
        {
            _rows.Clear();
            _prepared.Clear();
            _ended.Clear();
            rows.ForEach(row => _rows.Add(row.Key, row.Value));
            prepared.ForEach(branch => _prepared.Add(branch.Key, branch.Value));
            Crash(loop.Now);
        };
    }

    /// <summary>Returns a program's connection that has written a row.</summary>
    /// <param name="key">The row.</param>
    /// <param name="value">Its new value.</param>
    /// <param name="travel">Carries a command or its answer, and may fail.</param>
    public ITransactionResource Write(string key, int value, Func<Task> travel) =>
        new Connection(this, key, value, travel);

    public async Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken)
    {
        await Require(IsUp);
        var found = _prepared.Where(p => p.Key.StartsWith(prefix, StringComparison.Ordinal));
        return new(name, [.. found.Select(p => (p.Key, TimeSpan.FromMicroseconds(loop.Now - p.Value.Since)))]);
    }

    public Task CommitAsync(string branch, CancellationToken cancellationToken) => Require(TryFinish(branch, true));

    public Task RollbackAsync(string branch, CancellationToken cancellationToken) => Require(TryFinish(branch, false));

    public Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken) =>
        Task.FromResult<string?>(null);

    public Task<bool> MayHaveReappearedAsync(string branch, CancellationToken cancellationToken) =>
        Task.FromResult(_recovered.Contains(branch));

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private static Task Require(bool succeeded) =>
        succeeded ? Task.CompletedTask : throw new IOException("the database is down, or the row is locked");

    private sealed class Connection(ModelDatabase database, string key, int value, Func<Task> travel)
        : ITransactionResource
    {
        public string Name => database.Name;

        public string DatabaseId => database.Name;

        public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
        {
            await RunAsync(() => database.TryPrepare(branch, key, value));
            return null;
        }

        public Task CommitAsync(string branch, CancellationToken cancellationToken)
        {
            database.Decided.Add(branch);
            return RunAsync(() => database.TryFinish(branch, commit: true));
        }

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) =>
            RunAsync(() => branch is null || database.TryFinish(branch, commit: false));

        private async Task RunAsync(Func<bool> command)
        {
            await travel();
            await Require(command());
            await travel();
        }
    }
}
