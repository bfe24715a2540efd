using System.Data;
using System.Data.Common;
using System.Diagnostics.CodeAnalysis;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>Wraps a connection as a profiler does. Its first opening or transaction can fail.</summary>
internal class Wrapper(DbConnection inner, Exception? failure = null) : DbConnection
{
    [AllowNull]
    public override string ConnectionString { get => inner.ConnectionString; set => inner.ConnectionString = value; }

    public override string Database => inner.Database;

    public override string DataSource => inner.DataSource;

    public override string ServerVersion => inner.ServerVersion;

    public override ConnectionState State => inner.State;

    public override void ChangeDatabase(string databaseName) => inner.ChangeDatabase(databaseName);

    public override void Open() => FailOnce().Open();

    public override void Close() => inner.Close();

    protected override DbCommand CreateDbCommand() => inner.CreateCommand();

    protected override DbTransaction BeginDbTransaction(IsolationLevel isolationLevel) =>
        FailOnce().BeginTransaction(isolationLevel);

    protected override void Dispose(bool disposing)
    {
        inner.Dispose();
        base.Dispose(disposing);
    }

    private DbConnection FailOnce() => Interlocked.Exchange(ref failure, null) is { } error ? throw error : inner;
}

/// <summary>Also hides the provider's commands, and has no parameters.</summary>
internal sealed class UnknownProvider(DbConnection inner) : Wrapper(inner)
{
    protected override DbCommand CreateDbCommand() => new Command(base.CreateDbCommand());

    private sealed class Command(DbCommand inner) : DbCommand
    {
        [AllowNull]
        public override string CommandText { get => inner.CommandText; set => inner.CommandText = value; }

        public override int CommandTimeout { get; set; }

        public override CommandType CommandType { get; set; }

        public override bool DesignTimeVisible { get; set; }

        public override UpdateRowSource UpdatedRowSource { get; set; }

        protected override DbConnection? DbConnection { get; set; }

        protected override DbTransaction? DbTransaction { get => inner.Transaction; set => inner.Transaction = value; }

        protected override DbParameterCollection DbParameterCollection => inner.Parameters;

        public override int ExecuteNonQuery() => inner.ExecuteNonQuery();

        public override object? ExecuteScalar() => inner.ExecuteScalar();

        public override void Cancel() => inner.Cancel();

        public override void Prepare() => inner.Prepare();

        protected override DbParameter CreateDbParameter() => throw new NotSupportedException();

        protected override DbDataReader ExecuteDbDataReader(CommandBehavior behavior) => inner.ExecuteReader(behavior);
    }
}
