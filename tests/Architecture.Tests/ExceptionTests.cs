using System.Reflection;
using GrainKeeper.Client.Bulk;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Architecture.Tests;

/// <summary>Tests what the public exceptions of all packages tell a program that considers a retry.</summary>
public sealed class ExceptionTests
{
    [Theory]
    [InlineData(
        true, true,
        "CommitAborted JoinFailed LockLost NotReadOnly QuotaExceeded ServerUnavailable SessionExpired SessionMoved "
            + "Throttled")]
    [InlineData(
        true, false,
        "AuthFailed BadArguments BadVersion Configuration GrainKeeper InvalidAcl NoAuth NoChildrenForEphemerals NoNode "
            + "NoWatcher NodeExists NotEmpty TransactionRefused Unimplemented")]
    [InlineData(false, true, "CommitInDoubt CommitUnknown ConnectionLoss OperationTimeout OutcomeUnknown")]
    [InlineData(
        false, false,
        "BulkLoad Command CommitCanceled DamagedFile DatabaseUnavailable Demo DirectoryInUse DiskFull EmptyWitness "
            + "Export Hello Import InvariantViolation Jaas JuteFormat NotTransferable RemoteRefusal ReplicaFailed "
            + "ServerConnection ServerStart Storage StorageCorrupt UnknownSession WrongDirectory")]
    public void Every_exception_is_listed_with_its_default_answers(bool isNotApplied, bool isTransient, string names)
    {
        var found =
            from file in Directory.GetFiles(AppContext.BaseDirectory, "GrainKeeper.*.dll")
            from type in Assembly.Load(Path.GetFileNameWithoutExtension(file)).GetTypes()
            where type.IsAssignableTo(typeof(Exception)) && !type.IsAbstract && !type.IsNested
            let error = (Exception)Create(type)!
            where error.IsNotApplied == isNotApplied && error.IsTransient == isTransient
            select type.Name[..^nameof(Exception).Length];

        Assert.Equal(names, string.Join(' ', found.Order(StringComparer.Ordinal)));
    }

    [Fact]
    public void Wrapper_is_as_transient_as_its_cause_but_may_have_had_other_effects()
    {
        var full = new QuotaExceededException("full");
        Exception[] wrappers = [new BulkLoadException("", default!, full), new InvalidOperationException("", full)];

        Assert.All(wrappers, e => Assert.True(e is { IsNotApplied: false, IsTransient: true }));
    }

    private static object? Create(Type type) => type switch
    {
        _ when type == typeof(string) => "text",
        { IsValueType: true } => Activator.CreateInstance(type),
        { IsInterface: true, GenericTypeArguments: [var item] } => Array.CreateInstance(item, 0),
        _ when type.IsAssignableTo(typeof(Exception)) || type.IsAssignableTo(typeof(TransactionOutcome)) =>
            Construct(type.GetConstructors(BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic)
                .MinBy(c => (!c.IsPublic, c.GetParameters().Length))!),
        _ => null,
    };

    private static object Construct(ConstructorInfo constructor) => constructor.Invoke(
        [.. constructor.GetParameters().Select(p => p.IsOptional ? p.DefaultValue : Create(p.ParameterType))]);
}
