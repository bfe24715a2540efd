using GrainKeeper.Platform;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Hosting;

/// <summary>What <c>GrainKeeper.Client.AspNetCore</c> adds to a host.</summary>
internal interface IWebHostPackage
{
    /// <summary>Returns the package; null if the program does not reference it.</summary>
    static IWebHostPackage? Find() => PackageLoader.Find<IWebHostPackage>(
        "GrainKeeper.Client.Hosting.BranchStartupFilter, GrainKeeper.Client.AspNetCore");

    void Register(IServiceCollection services);
}
