using System.Xml.Linq;
using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.DataProtection.KeyManagement;
using Microsoft.AspNetCore.DataProtection.Repositories;
using Microsoft.Extensions.Options;

namespace GrainKeeper.Client.Hosting;

/// <summary>
/// Reads and stores the keys of Data Protection in <see cref="TransactionWork.Separately"/>. The framework does so at
/// moments that the program does not choose, and would keep using a key that a rollback has removed.
/// </summary>
internal sealed class SeparateKeys : IPostConfigureOptions<KeyManagementOptions>
{
    public void PostConfigure(string? name, KeyManagementOptions options) =>
        options.XmlRepository = options.XmlRepository switch
        {
            null => null,
            IDeletableXmlRepository deletable => new DeletableKeys(deletable),
            var plain => new Keys(plain),
        };

    private class Keys(IXmlRepository own) : IXmlRepository
    {
        public IReadOnlyCollection<XElement> GetAllElements()
        {
            using var separately = TransactionWork.Separately();
            return own.GetAllElements();
        }

        public void StoreElement(XElement element, string friendlyName)
        {
            using var separately = TransactionWork.Separately();
            own.StoreElement(element, friendlyName);
        }
    }

    private sealed class DeletableKeys(IDeletableXmlRepository own) : Keys(own), IDeletableXmlRepository
    {
        public bool DeleteElements(Action<IReadOnlyCollection<IDeletableElement>> chooseElements)
        {
            using var separately = TransactionWork.Separately();
            return own.DeleteElements(chooseElements);
        }
    }
}
