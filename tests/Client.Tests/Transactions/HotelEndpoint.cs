using Microsoft.EntityFrameworkCore.Diagnostics;
using static GrainKeeper.Client.Tests.Transactions.HotelContexts;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The ways in which a transaction calls an endpoint.</summary>
[Flags]
internal enum HotelRuns
{
    None = 0,
    PostgresAlone = 1,
    PostgresFirst = 2,
    PostgresLater = 4,
    MySqlAlone = 8,
    MySqlFirst = 16,
    MySqlLater = 32,
    MariaDbAlone = 64,
    MariaDbFirst = 128,
    MariaDbLater = 256,
    Postgres = PostgresAlone | PostgresFirst | PostgresLater,
    MySql = MySqlAlone | MySqlFirst | MySqlLater,
    MariaDb = MariaDbAlone | MariaDbFirst | MariaDbLater,
    Xa = MySql | MariaDb,
    XaLater = MySqlLater | MariaDbLater,

    /// <summary>Without <c>Continues</c>.</summary>
    Alone = PostgresAlone | MySqlAlone | MariaDbAlone,

    /// <summary>With <c>Continues</c>, as the only call.</summary>
    First = PostgresFirst | MySqlFirst | MariaDbFirst,

    /// <summary>With <c>Continues</c>, after a call for another tenant, and before one without a tenant.</summary>
    Later = PostgresLater | MySqlLater | MariaDbLater,
    Continued = First | Later,
    Always = Alone | Continued,
}

/// <summary>What runs an endpoint whose request has no transaction.</summary>
public enum HotelWork
{
    None,

    /// <summary>The attribute, with <c>Begins</c>.</summary>
    Begins,

    /// <summary>A behaviour of a pipeline, which calls <c>RunAsync</c> after the filters.</summary>
    Behaviour,

    /// <summary>No transaction, but the context stays open, and saves once more at the end.</summary>
    OpenContext,
}

/// <summary>An endpoint, which must work as without a transaction unless it states a refusal.</summary>
/// <param name="Name">Its path.</param>
/// <param name="Run">Its handler.</param>
internal sealed record HotelEndpoint(string Name, Func<HotelVisit, Task<object>> Run)
{
    /// <summary>The context that it names.</summary>
    public Type Context { get; init; } = typeof(Desk);

    /// <summary>A second context that it names; or null.</summary>
    public Type? Second { get; init; }

    /// <summary>The connection string or data source of <see cref="Desk"/>; null for the shared database.</summary>
    public Func<HotelVisit, object>? Target { get; init; }

    /// <summary>Creates the interceptor of <see cref="Desk"/>.</summary>
    public Func<HotelVisit, IInterceptor>? Interceptor { get; init; }

    /// <summary>Whether <see cref="Desk"/> has a retrying strategy.</summary>
    public bool Retries { get; init; }

    /// <summary>Runs in the middleware, after that has chosen the tenant.</summary>
    public Func<HotelVisit, Task>? Middleware { get; init; }

    /// <summary>Chooses the tenant in a filter of the endpoint, instead of the middleware.</summary>
    public Action<HotelVisit>? Filter { get; init; }

    /// <summary>When it must be refused, and with which words of the remedy. The first match counts.</summary>
    public (HotelRuns Runs, string Remedy)[] Refused { get; init; } = [];

    /// <summary>
    /// When a behaviour gives it the result of <see cref="HotelWork.OpenContext"/>. As in any transaction, a SET lasts
    /// in <c>RunAsync</c>, whose own save runs interceptors that may have messages to store.
    /// </summary>
    public HotelRuns LikeOpenContext { get; init; }

    /// <summary>When it waits for its own lock. Only a called endpoint's answer can name that cause.</summary>
    public HotelRuns BlocksItself { get; init; }

    /// <summary>The runs in which only a prepare refuses it, so that it commits in a work of its own.</summary>
    public HotelRuns CommitsInOnePhase { get; init; }

    /// <summary>When the refusal comes only with the prepare, so that the commit fails instead of the call.</summary>
    public HotelRuns FailsCommit { get; init; }
}
