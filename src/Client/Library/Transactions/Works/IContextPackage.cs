using GrainKeeper.Platform;

namespace GrainKeeper.Client.Transactions;

/// <summary>What the packages without EF Core need from <c>GrainKeeper.Client.EntityFrameworkCore</c>.</summary>
internal interface IContextPackage
{
    private static readonly Lazy<IContextPackage?> Package = new(() => PackageLoader.Find<IContextPackage>(
        "GrainKeeper.Client.Transactions.ContextPackage, GrainKeeper.Client.EntityFrameworkCore"));

    /// <summary>Returns the package; null if the program does not reference it.</summary>
    static IContextPackage? Find() => Package.Value;

    /// <summary>Throws unless contexts can join with this version of EF Core.</summary>
    void RequireHooks();

    /// <summary>Returns null unless the service of an endpoint is a context.</summary>
    INamedContext? Adapt(object service);
}
